package records

import (
	"fmt"

	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
)

// APITokens log scripts in to the admin API, and operators to the console. They stay, like join tokens: a restore must neither
// revive one nor lock out the script that runs it.
var APITokens = declare(Stays, Collection[APIToken]{
	Name: record.APITokens, Noun: "API token", Level: asDocuments, Limit: 1000,
	Label: func(t *APIToken) string { return t.Name },
	Describe: func(t *APIToken) string {
		return parts(rightsText(&t.Rights), when(t.Owner != "", "of "+t.Owner), "until "+t.Expires.Format(timeFormat))
	},
})

// APIToken is a token. Its key is the hash of its secret.
type APIToken struct {
	Row
	admin.APIToken
	// Logouts counts the logouts from the console. A login is valid while the count is the one at its beginning.
	Logouts uint64 `json:"logouts,omitempty"`
}

// Credential returns the parent of what the token makes.
func (t *APIToken) Credential() admin.Credential {
	return admin.Credential{Kind: admin.CredentialAPIToken, Name: t.Name, ID: t.Key}
}

func rightsText(r *admin.Rights) string {
	if len(r.Networks) == 0 {
		return "role " + r.Role
	}
	return fmt.Sprintf("role %s in %v", r.Role, r.Networks)
}
