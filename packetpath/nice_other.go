//go:build !linux

package packetpath

func lowerPriority(niceness) {}
