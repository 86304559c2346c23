package records

import (
	"fmt"
	"time"

	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// Invitations let devices into a network. A restore takes back neither a use nor a revocation.
var Invitations = declare(Narrows, Collection[Invitation]{
	Name: record.Invitations, Noun: "invitation", Level: asDocuments, PerNetwork: true, Limit: 200_000,
	Label: (*Invitation).ID, Audit: AuditExceptRemovals,
	Describe: func(v *Invitation) string {
		return parts(when(v.Revoked, "revoked"), fmt.Sprintf("used %d of %d times", v.Used, v.Uses), "until "+v.Expires.Format(timeFormat))
	},
})

// Invitation is an invitation. Its key is the hash of its code.
type Invitation struct {
	Row
	Expires time.Time   `json:"expires"`
	Uses    int         `json:"uses"`
	Used    int         `json:"used"`
	Last    vl1.Address `json:"last"` // the device of the last use
	Revoked bool        `json:"revoked"`
	Note    string      `json:"note,omitempty"`
	admin.InvitationTerms

	Parent  admin.Credential `json:"parent,omitzero"`   // that has made it
	Granted int              `json:"granted,omitempty"` // uses that are recorded at their devices; below feature level 5, none is

	Replaced ReplacedDevice `json:"replaced,omitzero"`
}

// ReplacedDevice has the times of [admin.InvitationTerms.Replaces] when the invitation was made, in ms since 1970. Other times show that
// the device was forgotten or blocked since.
type ReplacedDevice struct {
	Created      int64 `json:"created"`
	Deauthorized int64 `json:"deauthorized,omitempty"`
}

// InvitationIDLen is the number of digits in the ID of an invitation.
const InvitationIDLen = 10

// ID returns the name of the invitation for operators.
func (v *Invitation) ID() string { return v.Key[:min(len(v.Key), InvitationIDLen)] }

// State returns whether the invitation is open, or why not.
func (v *Invitation) State(now time.Time) string {
	switch {
	case v.Revoked:
		return admin.InvitationRevoked
	case v.Used >= v.Uses:
		return admin.InvitationUsed
	case !now.Before(v.Expires):
		return admin.InvitationExpired
	}
	return admin.InvitationOpen
}
