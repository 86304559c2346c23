//go:build !linux

package safefs

import (
	"fmt"
	"os"
)

// run refuses: only Linux lets one thread take the rights of another user.
func (a account) run(func() error) error {
	return fmt.Errorf("root cannot act as %s on this system: run the program as that user", a.name())
}

func isKnown(account) bool { return true }

func pathOf(file *os.File) string { return file.Name() }

// withSocket calls dial with the path of the socket. These systems cannot open a socket as a file.
func (p *place) withSocket(dial func(path string) error) error {
	info, err := p.root.Lstat(p.name)
	if err != nil {
		return err
	}
	if HasHardLinks(info) {
		return errHardLink
	}
	return dial(p.path + "/" + p.name)
}
