package netadmin

import (
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

func (l *leading) finalize() {
	l.Helper()
	raise := &fsm.Set{Key: "feature_level", Value: strconv.Itoa(network.GrantsLevel)}
	if _, err := l.memory.Change(l.Context(), "finalize", raise); err != nil {
		l.Fatal(err)
	}
}

func TestEphemeralGrantEndsBesideOthers(t *testing.T) {
	whileLeading(t, func(l *leading) {
		const silent, running = 1, 2
		l.finalize()
		for _, a := range []vl1.Address{silent, running} {
			l.letIn(a, &Admission{Kind: network.FromInvitation, From: "guest"})
			l.letIn(a, &Admission{Kind: network.FromInvitation, From: "ci", Ephemeral: true, Tags: []admin.DeviceTag{{ID: 1, Value: 7}}})
		}
		for range 15 {
			l.asks(running)
			l.pass(time.Minute, time.Second)
		}
		if d := l.stored(silent); !d.Authorized || len(d.Tags) != 0 {
			l.Errorf("the silent device must stay, without the tag: %+v", d)
		}
		if d := l.stored(running); len(d.Tags) != 1 {
			l.Errorf("the running device has lost its tag: %+v", d)
		}
	})
}

func TestOneGrantEnds(t *testing.T) {
	whileLeading(t, func(l *leading) {
		const laptop = 1
		l.finalize()
		reasons := func() (all []string) {
			n, _ := l.ShowNetwork(l.Context(), l.home)
			_ = l.Devices(l.Context(), l.home, "0000000001", func(d *admin.Device) error {
				for _, r := range n.Reasons(d) {
					all = append(all, r.Right+": "+r.Why)
				}
				return nil
			})
			return all
		}
		l.letIn(laptop, &Admission{Kind: network.FromSignIn, Owner: "ann", For: time.Hour, Tags: []admin.DeviceTag{{ID: 1, Value: 1}}})
		l.letIn(laptop, &Admission{Kind: network.FromInvitation, From: "3f", For: time.Minute, Tags: []admin.DeviceTag{{ID: 1, Value: 7}}})
		if diff := cmp.Diff([]string{"access: sign-in of ann", "access: invitation 3f", "tag 1=7: invitation 3f"}, reasons()); diff != "" {
			l.Errorf("with both grants (-want +got):\n%s", diff)
		}

		l.memory.Down = true
		if l.pass(time.Minute+time.Second, endsEvery); l.stored(laptop).At(l.date()).Tags[0].Value != 1 {
			l.Error("without a quorum, a member signs the tag after its end")
		}
		l.memory.Down = false
		l.pass(endsEvery, endsEvery)
		if diff := cmp.Diff([]string{"access: sign-in of ann", "tag 1=1: sign-in of ann"}, reasons()); diff != "" {
			l.Errorf("after the end of one (-want +got):\n%s", diff)
		}
		if l.pass(time.Hour, time.Minute); reasons() != nil || !l.stored(laptop).Lapsed || len(l.view.State().Networks.Revocations(0)) != 1 {
			l.Errorf("after the end of both: %+v", l.stored(laptop))
		}
	})
}
