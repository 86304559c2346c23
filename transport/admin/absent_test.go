package admin

import (
	"context"
	"strings"
	"testing"
)

type listedMembers []Member

func (l listedMembers) Members(context.Context) (*Members, error) {
	if l == nil {
		return nil, ErrUnavailable
	}
	return &Members{Members: l}, nil
}

func TestRevocationWarnings(t *testing.T) {
	up, down := Member{Name: "m1", Status: StatusUp}, Member{Name: "m2", Status: StatusDown}
	for want, members := range map[string]listedMembers{
		"":                             {up},
		"no contact with server m2":    {up, down},
		"the servers were not checked": nil,
	} {
		got, _, _ := strings.Cut(strings.Join(RevocationWarnings(t.Context(), members), "\n"), ":")
		if got != want {
			t.Errorf("the warning begins with %q, want %q", got, want)
		}
	}
}
