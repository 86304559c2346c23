//go:build !linux

package backup

func isInMemory(string) bool { return false }
