package backup

// No member runs on Windows.

func freeSpace(string) (free uint64, known bool) { return 0, false }
func sameDisk(_, _ string) bool                  { return false }
