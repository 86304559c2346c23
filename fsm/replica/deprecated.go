package replica

import "github.com/rootd/rootd/fsm"

// Server is the former name of [fsm.Server].
//
// Deprecated: Use [fsm.Server].
type Server = fsm.Server

// Quorum returns how many of the servers must vote.
//
// Deprecated: Count the voters in Servers.
func (s *Survey) Quorum() int {
	voters := 0
	for _, server := range s.Servers {
		if server.Voter {
			voters++
		}
	}
	return voters/2 + 1
}
