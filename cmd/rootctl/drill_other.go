//go:build !linux

package main

import "context"

func isolate(context.Context, *env, string, drillOptions) error {
	return &userError{what: "a drill needs a network namespace, which this system does not have", hint: "run it on Linux; rootctl snapshot verify checks an archive anywhere"}
}

func loopback() error { return nil }
