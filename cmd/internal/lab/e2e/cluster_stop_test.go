package e2e_test

import (
	"fmt"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// leaderStopped: a leader that is stopped first transfers leadership and logs its shutdown. The log marks it as down when its process
// ends, without waiting for a timeout.
func (f *fleet) leaderStopped(*vl1.World, *device) {
	old := f.leader(0, "")
	other := (old + 1) % len(f.Members)
	began := time.Now()
	if err := f.Members[old].Stop(grace); err != nil {
		f.Fatal(err)
	}
	took := time.Since(began)
	f.waitStatus(other, f.name(old), admin.StatusDown)
	f.Logf("leader stopped in %v, down at another member after %v", took.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
	output := f.Members[old].Process().Output()
	for _, line := range []string{"leadership handed over", "member is down"} {
		if !strings.Contains(output, line) {
			f.Errorf("the output lacks %q; output:\n%s", line, output)
		}
	}
	f.leader(other, f.name(old))
	f.start(old)
	var want []string
	for i := range f.Members {
		want = append(want, fmt.Sprintf("m%d up voter", i+1))
	}
	f.WaitMembers(want...)
}
