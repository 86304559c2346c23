// Package portal is what a cluster shows to the internet: the pages at which devices redeem invitations and people sign in, and for those
// who have a login, the console and the admin API.
//
//	/i/CODE             an invitation: a page for phones, and below it the scripts and what they call
//	/signin/TOKEN       the page that a ZeroTier client shows; /signin is for phones
//	/v1/                the admin API, with an API token
//	all other paths     the console, once a group has a role
//
// All its state is in documents of the log, and in sealed cookies, so any member can take any request. A device gets in by one log entry,
// which also holds the document that allowed it. So an invitation is never used more often than it says, and a change of the rules is
// never overtaken.
package portal
