// Package rollout plans the rolling upgrade of a fleet: the order of clusters and members, the conditions before and after each
// step, and the reasons to stop. It changes nothing: it computes steps from the fleet file and the observed state. rootctl
// executes them. Any goroutine may call it.
//
// Guarantees: one member at a time and one cluster at a time; nonvoters first, the leader last; nothing starts while any cluster of
// the fleet has a problem.
package rollout
