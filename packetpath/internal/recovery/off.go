//go:build !replay

package recovery

// IsSwitchedOff reports whether a rule is switched off. Only a replay can do that.
func IsSwitchedOff(Reason) bool { return false }
