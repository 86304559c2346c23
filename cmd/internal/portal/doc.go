// Package portal is what a cluster shows to the internet, by HTTP and TLS: the pages at which devices redeem invitations and people sign
// in, and for those who have a login, the console and the admin API. Package admission decides who gets in.
//
//	/i/CODE             an invitation: a page with the steps for each system, and below it the scripts and what they call
//	/signin/TOKEN       the page that a ZeroTier client shows; /signin is for phones
//	/v1/                the admin API, with an API token
//	all other paths     the console, once there is an API token or a group has a role
//
// It keeps nothing but sealed cookies, so any member can take any request.
package portal
