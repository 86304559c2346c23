package packets

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/lab/swarm"
)

func TestJudgeFailovers(t *testing.T) {
	subjects := []subject{{name: "own alone", members: 1}, {name: "own", members: 3}, {name: "other", members: 3}}
	killed := func(server string, waiting, unserved int) *mixResult {
		return &mixResult{Server: server, Unserved: unserved, Cluster: &clusterResult{Recovery: &swarm.Recovery{Waiting: waiting}}}
	}
	for name, c := range map[string]struct {
		result *mixResult
		want   string // in the error; "": none
	}{
		"all are served":                 {killed("own", 0, 0), ""},
		"devices of the victim wait":     {killed("own", 7, 0), "7 devices"},
		"the survivors have lost theirs": {killed("own", 0, 5), "5 devices"},
		"another build fails":            {killed("other", 7, 7), ""},
		"no member was killed":           {&mixResult{Server: "own", Cluster: &clusterResult{}}, ""},
	} {
		err := judgeFailovers([]*mixResult{c.result}, subjects)
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}
