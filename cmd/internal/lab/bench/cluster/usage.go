package cluster

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

// usage is what Linux has counted for a process since its start.
type usage struct {
	cpu     time.Duration
	wakeUps float64 // times that one of its threads went to sleep
	written float64 // bytes, in whole pages, without the journal of the file system
	peakMiB float64 // of resident memory
}

func usageOf(pid int) (u usage, err error) {
	if u.cpu, err = procs.CPU(pid); err != nil {
		return u, err
	}
	dir := fmt.Sprint("/proc/", pid)
	u.wakeUps = float64(procs.WakeUps(pid))
	if u.written, err = counter(dir+"/io", "write_bytes"); err != nil {
		return u, err
	}
	peakKiB, err := counter(dir+"/status", "VmHWM")
	u.peakMiB = peakKiB / 1024
	return u, err
}

// counter reads the number in a line "name: number" that is not the first.
func counter(file, name string) (n float64, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	_, value, _ := strings.Cut(string(text), "\n"+name+":")
	if _, err := fmt.Sscan(value, &n); err != nil {
		return 0, fmt.Errorf("read %s in %s: %w", name, file, err)
	}
	return n, nil
}
