package replica

import "testing"

// The file system of /proc reports no free bytes, like a full disk.
func TestFullDiskIsNotReportedAsUnknown(t *testing.T) {
	s := &stores{path: "/proc/version"}
	if free, err := freeSpace(s.path); err != nil || free != 0 {
		t.Skipf("/proc has %d free bytes: %v", free, err)
	}
	s.measure()
	if s.free.Load() == 0 {
		t.Error("a full disk is reported as 0, which means unknown")
	}
}
