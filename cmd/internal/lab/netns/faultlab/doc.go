// Package faultlab deals seeded faults to clusters of rootd in a small internet, and judges by the pings and names that devices get.
// docs/internals/testing.md describes it, and netns faults -help lists the faults.
package faultlab
