package procs

import "syscall"

func ownGroup() *syscall.SysProcAttr { return nil } // tests are only compiled there
