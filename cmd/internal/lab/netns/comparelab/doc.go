// Package comparelab puts real ZeroTier clients into the same situations twice: with rootd, and with zerotier-one as root and controller.
// It prints what the clients experience, and fails where rootd is worse.
//
// One situation with one root is a world: a process with its own namespaces. situations_linux.go has the list.
package comparelab
