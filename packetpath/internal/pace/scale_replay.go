//go:build replay

package pace

var unscaled = termsOf

// Scale multiplies the rates of all jobs of all pacers by a share. So in a replay, a part of a core with a part of the devices acts as a
// whole core does with all of them.
func Scale(share float64) {
	const largestStep = 32 // the probes of one measurement are taken together
	for j, t := range unscaled {
		t.usual, t.highest = share*t.usual, share*t.highest
		t.burst = min(t.burst, max(largestStep, share*t.burst))
		termsOf[j] = t
	}
}
