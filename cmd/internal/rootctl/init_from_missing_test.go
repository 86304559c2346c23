package rootctl

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"strings"
	"testing"

	"aead.dev/minisign"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/cmd/internal/upgrade/program"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/record"
)

func TestRestoreNamesWhatIsMissing(t *testing.T) {
	public, _, _ := minisign.GenerateKey(rand.Reader)
	keys, _ := json.Marshal(records.MemberKeys{Member: "m1", File: program.Trust{Keys: program.Keys{public}}.Text()})
	for _, c := range []struct {
		collection, value, want string // want "": only the line about files
	}{
		{records.GeoDatabase.Name, `{"sha256": "aa"}`, "rootctl geo set FILE"},
		{records.GeoDatabase.Name, `{"sha256": "aa", "url": "AA=="}`, ""},
		{records.Backups.Name, `{"on": true, "store": {"where": "s3://b/alice"}}`, "the credentials for s3://b/alice"},
		{records.Backups.Name, `{"on": true, "store": {"where": "s3://b/alice", "credentials": "AA=="}}`, ""},
		{records.Backups.Name, `{"on": true, "store": {"where": "/mnt/backup"}}`, "mount it at /mnt/backup"},
		{records.UpgradeKeys.Name, string(keys), "rootctl upgrade trust " + public.String()},
	} {
		s := new(fsm.State)
		s.Records = s.Records.With(record.Record{Collection: c.collection, Value: c.value})
		plan := planBeyondState(s, new(initOptions))
		var out bytes.Buffer
		(&env{stdout: &out}).printNotRestored(&plan)
		const always = 2 // without a recovery key: the key that signs upgrades, and the files
		if !strings.Contains(out.String(), c.want) || (len(plan.Missing) == always) != (c.want == "") || len(plan.trust.Keys) > 0 {
			t.Errorf("%s: want %q:\n%s", c.value, c.want, &out)
		}
	}
}

func TestNewerVersion(t *testing.T) {
	own := program.Program{Version: "0.4.0", Feature: 8}
	for name, c := range map[string]struct {
		member fsm.Member
		want   string
	}{
		"the same version":                  {fsm.Member{Version: "0.4.0", Feature: 8}, ""},
		"an older version":                  {fsm.Member{Version: "0.3.9", Feature: 8}, ""},
		"a newer version":                   {fsm.Member{Version: "0.4.1", Feature: 8}, "0.4.1"},
		"a commit of a lower feature level": {fsm.Member{Version: "662dd070", Feature: 7}, ""},
		"a commit that may be newer":        {fsm.Member{Version: "abcdef01", Feature: 8}, "abcdef01"},
		"a member that has not yet started": {fsm.Member{}, ""},
	} {
		if got := newerVersion(&fsm.State{Members: []fsm.Member{c.member}}, own); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
