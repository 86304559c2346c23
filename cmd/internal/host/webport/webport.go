// Package webport leaves TCP port 443 to a web server on the same machine.
//
// The program that starts first gets a port, and the order differs from boot to boot. So once rootd has seen another program on the port,
// it notes that in the data directory, and uses another port from then on.
package webport

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/safefs"
)

const (
	// HTTPS is the default port of the relay and the public pages.
	HTTPS = 443
	// File is the name of the note in the data directory.
	File = "web-server.json"

	firstOther, lastOther = 8443, 8462
)

// Note records that another program has the port.
type Note struct {
	Program string `json:"program,omitempty"` // "": unknown
	Port    uint16 `json:"port"`              // that rootd uses instead
}

// Read returns the note of a data directory, or nil. A damaged note still shows that the port is taken, so it comes with a usable value.
func Read(dataDir string) (*Note, error) {
	path := filepath.Join(dataDir, File)
	b, err := safefs.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // most machines have no web server
	}
	n := new(Note)
	if err == nil {
		err = input.JSON(b, n)
	}
	if err == nil && (n.Port == 0 || n.Port == HTTPS) {
		err = fmt.Errorf("port %d is not possible", n.Port)
	}
	if err != nil {
		return &Note{Port: firstOther}, fmt.Errorf("%s: %w", path, err)
	}
	return n, nil
}

// Leave writes the note, with the first port that is free. It returns the note even if it cannot write it.
func Leave(dataDir string, listeners Listeners) (*Note, error) {
	n := &Note{Program: listeners.Program(HTTPS), Port: firstOther}
	for listeners.Has(n.Port) && n.Port < lastOther {
		n.Port++
	}
	b, _ := json.Marshal(n) // plain data
	return n, datadir.WriteFile(filepath.Join(dataDir, File), append(b, '\n'), 0o644)
}

// Holder returns the name of the program, for a sentence.
func (n *Note) Holder() string { return cmp.Or(n.Program, "another program") }

// Advice returns what an operator must know.
func (n *Note) Advice() string {
	return fmt.Sprintf("TCP port %d is left to %s, also after a reboot. Invitations use TCP port %d, unless tcp.listen names another: "+
		"open it in the firewall. To serve them through the web server instead, see rootctl help portal.md", HTTPS, n.Holder(), n.Port)
}
