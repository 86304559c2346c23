package faults

import (
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// sendAll lets all machines send to each other once, in both families and by both protocols.
func sendAll(trial *Trial) {
	var machines []*Machine
	for _, m := range trial.Members {
		machines = append(machines, &m.Machine)
	}
	for _, d := range trial.Devices {
		machines = append(machines, &d.Machine)
	}
	trial.Lock()
	defer trial.Unlock()
	for _, from := range machines {
		for _, to := range machines {
			for _, address := range []string{"192.0.2.1", "2001:db8::1"} {
				end := netip.AddrPortFrom(netip.MustParseAddr(address), ClientPort)
				trial.Pass(&Packet{From: from, To: to, Source: end, Destination: end, UDP: true, Payload: []byte{0}})
				trial.Pass(&Packet{From: from, To: to, Source: end, Destination: end})
			}
		}
	}
}

// ineffective plays a step, during which all machines go on as before it or send nothing.
func ineffective(t *testing.T, statement string, doSend bool) (faults []string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		trial := smallTrial()
		sendAll(trial)
		done := make(chan error)
		go func() { done <- trial.Play(t.Context(), 1, "step", linesOf(t, statement)...) }()
		for {
			select {
			case err := <-done:
				if err != nil {
					t.Fatal(err)
				}
				if faults = trial.Steps[0].Ineffective; len(faults) != len(trial.Steps[0].Violations()) {
					t.Errorf("%s: the violations are %q", statement, trial.Steps[0].Violations())
				}
				return
			case <-time.After(time.Second):
				if doSend {
					sendAll(trial)
				}
			}
		}
	})
	return faults
}

func TestFaultThatTheMachinesIgnoreFails(t *testing.T) {
	for _, statement := range []string{
		"kill a1", "stop a1", "freeze a1", "renumber laptop", "move laptop", "sleep laptop", "stop-client laptop", "restart laptop",
		"block laptop", // no probe tests its access
	} {
		if got := ineffective(t, statement, true); !slices.Equal(got, []string{statement}) {
			t.Errorf("%s: the faults without an effect are %q", statement, got)
		}
	}
}

func TestFaultOfTheNetworkMustDropAPacket(t *testing.T) {
	for _, statement := range []string{
		"unplug a1", "close-port a1", "close-port-ipv4 a1", "cut a1 from a2", "cut-tcp a1 from a2", "break-ipv6 phone", "block-udp laptop",
		"lose 30% between a1 and a2", "queue 200ms from a1 to a2",
	} {
		if got := ineffective(t, statement, false); !slices.Equal(got, []string{statement}) {
			t.Errorf("%s, without packets: the faults without an effect are %q", statement, got)
		}
		if got := ineffective(t, statement, true); len(got) > 0 {
			t.Errorf("%s, with packets: the faults without an effect are %q", statement, got)
		}
	}
}
