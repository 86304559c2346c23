package backup

import (
	"errors"
	"fmt"
	"io"
	"syscall"
	"testing"

	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/admin"
)

func TestOtherClusterLeavesRoomForTheLog(t *testing.T) {
	const promised, buffer = 256 << 20, 1 << 20 // a file holds its last bytes in memory
	dir := t.TempDir()
	if err := syscall.Mount("none", dir, "tmpfs", 0, fmt.Sprint("size=", promised+10<<20)); err != nil {
		t.Skipf("cannot mount a small disk: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })

	var left uint64
	err := Shelf(dir).Archives.Put(t.Context(), "endless", func(w io.Writer) error {
		for b := make([]byte, 32<<10); ; {
			if _, err := w.Write(b); err != nil {
				left, _ = freeSpace(dir)
				return err
			}
		}
	})
	if !errors.Is(err, agent.ErrFull) || left < promised-buffer || left > promised+buffer {
		t.Errorf("%d bytes are left, want %d: %v", left, promised, err)
	}
}

func TestStoreOnTheMemberDoesNotSurvive(t *testing.T) {
	const otherDisk, thirdDisk = "/proc", "/sys"
	for name, c := range map[string]struct {
		store, dataDir string
		want           bool
	}{
		"beside the data directory": {otherDisk, otherDisk, true},
		"on the root file system":   {"/", otherDisk, true},
		"on a disk of its own":      {thirdDisk, otherDisk, false},
		"a bucket":                  {"s3://backups/alice", otherDisk, false},
	} {
		if got := isOnMember(c.store, c.dataDir); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestStoreInMemoryIsNamed(t *testing.T) {
	if !isInMemory("/dev/shm") || isInMemory("/proc") || isInMemory("s3://backups") {
		t.Error("want only /dev/shm to be in memory")
	}
	if notes := limits([]admin.BackupCopy{{}, {Where: "/dev/shm/a", InMemory: true}}); len(notes) != 1 {
		t.Errorf("got the notes %q", notes)
	}
}
