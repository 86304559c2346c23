package table

import "golang.org/x/sys/unix"

// adviseHugePages asks for 2 MiB pages. Without them the table is only slower.
func adviseHugePages(b []byte) { _ = unix.Madvise(b, unix.MADV_HUGEPAGE) }

// touchMemory faults memory in, one huge page at a time. Kernels before 5.14 cannot do this; then the first access is slower.
func touchMemory(b []byte) {
	for len(b) > 0 {
		n := min(len(b), minChunk)
		if unix.Madvise(b[:n], unix.MADV_POPULATE_WRITE) != nil {
			return
		}
		b = b[n:]
	}
}
