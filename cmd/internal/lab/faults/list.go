package faults

import (
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/story"
)

// Fault is a kind of trouble.
type Fault struct {
	Name  string
	About string
	Needs Need
	plan  plan
}

// plan chooses the victims, and changes nothing. It must make no map and no timer: in a replay these draw random numbers, and then the
// story of a seed would not repeat its run.
type plan func(*Trial) []story.Step

// All returns the list of faults.
func All() []Fault {
	return []Fault{
		{"alice-dies", "all members of Alice are killed", NeedsBob, clusterDies(Alice)},
		{"bob-dies", "all members of Bob are killed", NeedsBob, clusterDies(Bob)},
		{"kill", "a member is killed", 0, kill},
		{"stop", "a member is stopped cleanly", 0, stop},
		{"pause", "a member is frozen for 2 to 15 s", 0, pause},
		{"black-hole", "a member loses all packets", 0, blackHole},
		{"member-away", "a member is away for 30 s, and its devices cannot be moved meanwhile", 0, memberAway},
		{"port-closed", "a firewall closes a member's client port, and not its cluster port", 0, portClosed("close-port")},
		{"port-closed-ipv4", "the same, for IPv4 only", 0, portClosed("close-port-ipv4")},
		{"successor-closed", "a member is killed, and seconds later the client port closes at one that has taken its devices", 0, successorClosed},
		{"partition", "a member hears the devices, but no other member", 0, partition},
		{"clusters-apart", "Alice and Bob do not hear each other", NeedsBob, clustersApart},
		{"weather", "up to three links have loss or a queue for 20 to 40 s, and one of them may be down", NeedsBob, badWeather},
		{"upgrade", "the members of a cluster hand over to new processes", 0, upgrade},
		{"endpoint-dropped", "a member of Bob publishes another address in place of its own", NeedsBob, endpointDropped},
		{"new-address", "the router of a device gets a new address", 0, newAddress},
		{"ipv4-changes", "the same, at a dual-stack device", 0, ipv4Changes},
		{"ipv6-breaks", "IPv6 stops working at a dual-stack device", 0, ipv6Breaks},
		{"move", "a device moves to another LAN", NeedsWholeClients, move},
		{"sleep", "a device sleeps for 12 to 35 s", 0, deviceSleeps(always)},
		{"tcp-sleep", "the same, at a device on the TCP relay", NeedsWholeClients, deviceSleeps(onlyTCP)},
		{"client-restart", "a client restarts", 0, clientRestart},
		{"udp-blocked", "a firewall begins to block UDP at a device that has a TCP relay", NeedsWholeClients, udpBlocked},
		{"relay-left", "a TCP relay's cluster is killed just after UDP has come back at its device", NeedsWholeClients | NeedsBob, relayLeft},
		{"relay-left-restart", "a client restarts just after UDP has come back at its partner", NeedsWholeClients, restartAfterRelay},
		{"shut-out", "a device is shut out, and its partner restarts", NeedsWholeClients, shutOut},
		{"gateway-power-cut", "a gateway with many users loses power for 2 to 10 s, and its router gets a new address", NeedsGateway, powerCut},
		{"upstream-new-address", "with an upstream, the server's home router gets a new address", NeedsIsland, upstreamNewAddress},
		{"two-at-once", "a fault of a member and a fault of a device, at the same moment", 0, twoAtOnce},
	}
}

// Noticed is long enough for a cluster to notice a fault, and to act on it.
const Noticed = 6 * time.Second

func pick[T any](t *Trial, from []T) T { return from[t.random.Uint64()%uint64(len(from))] }

// Between returns a random number of seconds.
func (t *Trial) Between(least, most int) time.Duration {
	return time.Duration(least+t.random.IntN(most-least+1)) * time.Second
}

// fault returns the plan of a fault that needs no repair.
func fault(lines ...story.Line) []story.Step { return []story.Step{{Lines: lines}} }

func faultAndRepair(damage []story.Line, repair ...story.Line) []story.Step {
	return []story.Step{{Lines: damage}, {Title: "repair", Lines: repair}}
}

// until returns the plan of a fault that one statement begins, and another one ends.
func until(verb, ending string, victims ...string) []story.Step {
	return faultAndRepair([]story.Line{story.Say(verb, victims)}, story.Say(ending, victims))
}

func continueAfter(hold time.Duration) story.Line { return story.Say("continue after", hold) }

func twoAtOnce(t *Trial) []story.Step {
	steps := pick(t, []plan{kill, blackHole, portClosed("close-port")})(t)
	second := pick(t, []plan{clientRestart, newAddress})(t)
	steps[0].Lines = append(steps[0].Lines, second[0].Lines...)
	return steps
}
