package procs

import "syscall"

func ownGroup(bool) *syscall.SysProcAttr { return nil } // tests are only compiled there
