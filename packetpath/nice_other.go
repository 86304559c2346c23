//go:build !linux || replay

package packetpath

func lowerPriority(niceness) {}
