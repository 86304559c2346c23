package admin

import (
	"context"
	"strings"
)

// MemberLister is the part of [Membership] that only reads.
type MemberLister interface {
	Members(context.Context) (*Members, error)
}

// RevocationWarnings names the servers that may still accept a token, a certificate or a login that has just been revoked. A server
// learns of that from the log, so one that is cut off does not.
func RevocationWarnings(ctx context.Context, source MemberLister) []string {
	const effect = "a server that is cut off accepts what was revoked for reading its old state, until it is back"
	all, err := source.Members(ctx)
	if err != nil {
		return []string{"the servers were not checked: " + effect}
	}
	var absent []string
	for i := range all.Members {
		if m := &all.Members[i]; m.Status == StatusDown || m.Status == StatusSuspect {
			absent = append(absent, m.Name)
		}
	}
	if len(absent) == 0 {
		return nil
	}
	return []string{"no contact with server " + strings.Join(absent, ", ") + ": " + effect}
}
