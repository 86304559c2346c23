package rootctl

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func TestInvitationNamesItsTags(t *testing.T) {
	role := admin.NetworkTag{ID: 7, Name: "role", Values: []admin.TagValue{{Name: "guest", Value: 2}}}
	var home admin.Network
	home.Name, home.Tags = "home", []admin.NetworkTag{role}
	var invitation admin.NewInvitation
	invitation.Uses, invitation.Tags = 1, []admin.DeviceTag{{ID: 7, Value: 2}}
	var out strings.Builder
	e := &env{stdout: &out, stderr: &out}
	e.printInvitation(&home, &invitation)
	if want := "tagged role=guest"; !strings.Contains(out.String(), want) {
		t.Errorf("the output lacks %q:\n%s", want, out.String())
	}
}
