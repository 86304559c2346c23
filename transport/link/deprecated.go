package link

import "github.com/rootd/rootd/transport/problem"

// Problems returns the texts of [Link.ListProblems].
//
// Deprecated: Use [Link.ListProblems].
func (l *Link) Problems() (all []string) { return problem.Texts(l.ListProblems()) }
