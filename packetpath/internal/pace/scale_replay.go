//go:build replay

package pace

var unscaled = termsOf

// Scale multiplies the rates of all jobs of all pacers by a share. So in a replay, a part of a core with a part of the devices acts as a
// whole core does with all of them.
func Scale(share float64) {
	const probesAtOnce = 32 // those of one measurement are taken together
	for j, t := range unscaled {
		t.usual, t.highest, t.burst = share*t.usual, share*t.highest, share*t.burst
		termsOf[j] = t
	}
	termsOf[Probes].burst = max(termsOf[Probes].burst, probesAtOnce)
}
