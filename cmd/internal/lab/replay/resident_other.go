//go:build !linux

package main

import "os"

func mostResident(*os.ProcessState) int64 { return 0 }
