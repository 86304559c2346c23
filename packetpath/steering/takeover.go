package steering

import (
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
)

// ListProblems returns a problem for each other root whose clients this member has taken over, one if it gives up its own, and those
// of its capacity and its repairs.
func (s *Steering) ListProblems() []problem.Problem {
	all := otherRootProblems(s.root.OtherRoots(), s.root.TakesOver())
	if s.root.StepsBack() {
		all = append(all, problem.CannotRelay.New("",
			"this server cannot relay to all devices, so its own prefer any other server or root: "+
				"check its network and its firewall, and see rootctl server list"))
	}
	all = append(all, repairProblems(s.root.OverdueRepairs())...)
	slow, served := s.root.SlowToFailOver()
	return append(all, capacityProblems(s.root.IsOverloaded(), slow, served)...)
}

func capacityProblems(isOverloaded bool, slow, served int) (all []problem.Problem) {
	if isOverloaded {
		all = append(all, problem.MemberOverloaded.New("",
			"this server gets more packets than it can read, so it loses some, and has slowed down failovers, drains and steering: "+
				"give it more CPU time or add a server, and see rootctl doctor for the size of its buffers"))
	}
	if slow > 0 {
		all = append(all, problem.StandbysMissing.Newf("",
			"%d of the %d devices of this server have no standby, so they may need minutes to fail over if it dies: "+
				"raise peers.max_sessions at the other servers, check that devices reach them, or add a second cluster", slow, served))
	}
	return all
}

func repairProblems(overdue int, longest time.Duration) []problem.Problem {
	if overdue == 0 {
		return nil
	}
	return []problem.Problem{problem.RepairsOverdue.Newf("",
		"failovers or resets of devices have waited for up to %v at this server (%d overdue), because more are due than it may send, "+
			"so these devices may be unreachable: raise rescue_rate if it is set, give the server more CPU time, or add a server",
		longest.Round(time.Second), overdue)}
}

func otherRootProblems(verdicts []packetpath.OtherRoot, takesOver bool) (all []problem.Problem) {
	consequence := "so this cluster calls its devices here"
	if !takesOver {
		consequence = "and its devices stay there for minutes, because rescue_rate is 0 here"
	}
	var roots []vl1.Address
	for _, v := range verdicts {
		if !slices.Contains(roots, v.Root) {
			roots = append(roots, v.Root)
		}
	}
	for _, root := range roots {
		var silent, fellSilent, notRelaying []string
		addresses := 0
		for _, v := range verdicts {
			if v.Root != root {
				continue
			}
			addresses++
			switch {
			case v.Verdict == packetpath.RootNotRelaying:
				notRelaying = append(notRelaying, v.Endpoint.String())
			case v.Verdict == packetpath.RootSilent && v.WasWell: // this member may have no route to the others
				fellSilent = append(fellSilent, v.Endpoint.String())
				fallthrough
			case v.Verdict == packetpath.RootSilent:
				silent = append(silent, v.Endpoint.String())
			}
		}
		switch {
		case len(silent) == addresses:
			all = append(all, problem.OtherRootSilent.Newf(root.String(),
				"root %v answers at none of its addresses, %s: see rootctl status there", root, consequence))
		case len(fellSilent) > 0:
			all = append(all, problem.OtherRootSilent.Newf(root.String(),
				"root %v no longer answers at %s: see rootctl status there", root, strings.Join(fellSilent, ", ")))
		}
		if len(notRelaying) > 0 {
			all = append(all, problem.OtherRootNotRelaying.Newf(root.String(),
				"root %v answers at %s, but does not relay, %s: check the firewall there",
				root, strings.Join(notRelaying, ", "), consequence))
		}
	}
	return all
}
