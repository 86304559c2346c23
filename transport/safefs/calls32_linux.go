//go:build arm || 386

package safefs

import "golang.org/x/sys/unix"

// On these processors, the calls without 32 in their name take IDs of 16 bits.
const (
	sysSetresuid = unix.SYS_SETRESUID32
	sysSetresgid = unix.SYS_SETRESGID32
)
