package rollout

import "syscall"

// rootctl runs no commands of a fleet file on Windows.

func ownSession() *syscall.SysProcAttr { return nil }
func leadsSession(int) bool            { return false }
func hasEnded(int) bool                { return false }
