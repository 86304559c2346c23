package records

import (
	"cmp"
	"fmt"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// Accounts are the people who have signed in. They stay, because a restore must revive neither a login nor a person who was shut out.
var Accounts = declare(Stays, Collection[Account]{
	Name: "people.accounts", Noun: "account", Level: fsm.RecordsLevel,
	Label: func(a *Account) string { return a.Name },
	Describe: func(a *Account) string {
		return parts("of "+a.Issuer, labelled("in", a.Groups), when(a.BarredAs != "", "blocked"))
	},
})

// Account is a person. Its key is made from Issuer and Subject, which never change.
type Account struct {
	Row
	Profile
	SignedIn    time.Time `json:"signed_in"`              // the time of the profile
	FormerNames []string  `json:"former_names,omitempty"` // the last few
	BarredAs    string    `json:"barred_as,omitempty"`    // the name under which it was shut out; "": it may sign in
	// Generation is in the cookie of each login. Raising it ends them all.
	Generation uint64 `json:"generation,omitempty"`
}

// Profile is what the provider has said about a person.
type Profile struct {
	Issuer  string `json:"issuer"`
	Subject string `json:"subject"`
	Name    string `json:"name"`            // the verified address, or else "id:" and the subject
	Email   string `json:"email,omitempty"` // verified
	Login   string `json:"login,omitempty"` // tells people who it is if there is no verified address; it proves nothing
	// Organization is the value of the provider's domain claim. If NeedsOrganization is set, rules for a domain ask for it.
	Organization      string   `json:"organization,omitempty"`
	NeedsOrganization bool     `json:"needs_organization,omitempty"`
	Groups            []string `json:"groups,omitempty"` // only those that the settings mention, because a cookie is small
}

// OwnersLevel is the feature level from which API tokens have owners, and an invitation can replace a device. An older member would leave
// the token of a blocked person, and take such an invitation for an ordinary one.
const OwnersLevel = 7

// PersonHistories keep what must outlast the block of a person, and the revocation of their tokens. They stay,
// because a restore must not revive a login.
var PersonHistories = declare(Stays, Collection[PersonHistory]{
	Name: "people.history", Noun: "history of a person", Level: OwnersLevel, Audit: AuditNothing,
	Describe: func(*PersonHistory) string { return "ended logins and tokens" },
})

// PersonHistory is the history of a person. Its key is their name.
type PersonHistory struct {
	Row
	Blocks uint64             `json:"blocks,omitempty"` // a login by link is valid while this count is the one at its beginning
	Tokens []admin.Credential `json:"tokens,omitempty"` // their last API tokens that are gone; what these have made may still work
}

// HistoryOf returns the history of a person, which may be empty.
func HistoryOf(from Source, name string) *PersonHistory {
	return cmp.Or(PersonHistories.Get(from, name), &PersonHistory{Key: name})
}

const linkPrefix = "link-" // the key of an account is hexadecimal

// LinkCredential returns the parent of a console login that an operator makes for a person. It ends when the person is blocked.
func LinkCredential(from Source, name string) admin.Credential {
	return admin.Credential{Kind: admin.CredentialPerson, Name: name, ID: fmt.Sprint(linkPrefix, HistoryOf(from, name).Blocks)}
}

// SignInTrial is the last run of rootctl sign-in test.
var SignInTrial = declareSingle(Bookkeeping, Collection[Trial]{
	Name: "sign-in.trial", Noun: "test of sign-in", Level: fsm.RecordsLevel, SealedAs: sealedAs("test of sign-in"),
})

// Trial is a sign-in that grants nothing.
type Trial struct {
	ID      string    `json:"id"` // the hash of the code in its link
	Expires time.Time `json:"expires"`
	Report  Sealed    `json:"report,omitempty"` // an [admin.SignInReport]; nil: nobody has signed in yet
}

// NameClaims make two admissions that choose the same name for their devices conflict, so that one of them chooses again. Names share the
// records by the first hexadecimal digit of their hash, and only the version of a record matters.
var NameClaims = declare(Bookkeeping, Collection[NameClaim]{
	Name: "names.claims", Noun: "claim of a name", Level: fsm.RecordsLevel, PerNetwork: true, Limit: 16,
})

// NameClaim counts the names that were given with one hash.
type NameClaim struct {
	Row
	Count uint64 `json:"count"`
}
