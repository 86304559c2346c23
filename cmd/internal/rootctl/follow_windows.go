package rootctl

// isOwnFile returns false: no member runs on Windows.
func isOwnFile(string) bool { return false }
