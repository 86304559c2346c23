package steering

import "github.com/rootd/rootd/transport/problem"

// TakeoverNotices returns the texts of [Steering.ListProblems].
//
// Deprecated: Use [Steering.ListProblems].
func (s *Steering) TakeoverNotices() []string { return problem.Texts(s.ListProblems()) }
