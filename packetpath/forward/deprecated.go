package forward

import "github.com/rootd/rootd/transport/problem"

// Problems returns the first texts of [Forwarder.ListProblems].
//
// Deprecated: Use [Forwarder.ListProblems].
func (f *Forwarder) Problems() (all []string) {
	return problem.Texts(problem.Shorten(f.ListProblems(), problem.MostShown))
}
