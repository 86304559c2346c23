//go:build !replay

package reset

// isSwitchedOff reports whether a rule is switched off. Only a replay can do that.
func isSwitchedOff(Reason) bool { return false }
