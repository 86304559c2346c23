package rootctl

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func TestGainIsPrintedOnceInThePolicysWords(t *testing.T) {
	gain := &admin.ReachChange{Gain: true, Summary: "guests (3 devices) can now reach nas"}
	gain.From = admin.ReachSide{Devices: 3, Names: []string{"visitor1", "visitor2"}}
	s := &previewingRootd{recordingRootd{effect: admin.Effect{Text: "a long list", Reach: gain}}}
	network := networkCommands(t, s)
	for _, c := range []struct{ flags, warning, want string }{
		{"--dry-run", "", "--show-devices lists"},
		{"--dry-run|--show-devices", "", "from: visitor1, visitor2 and 1 more"},
		{"--yes", "", "has a policy"},
		{"--yes", "these are cut off", "warning: these are cut off"},
	} {
		gain.Warning = c.warning
		var told strings.Builder
		code, out := network("policy|set|home|-|"+c.flags, strings.NewReader("guests reach nas"), &told)
		out += told.String()
		isRight := strings.Count(out, "gain: "+gain.Summary) == 1 && strings.Contains(out, c.want) && !strings.Contains(out, s.effect.Text)
		if code != exitOK || !isRight || strings.Contains(out, "warning") != (c.warning != "") {
			t.Errorf("%+v: exit code %d\n%s", c, code, out)
		}
	}
}
