package adopt

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rootd/rootd/packetpath"
)

// Peers are the clients that a zerotier-one had when it stopped.
type Peers struct {
	Dir     string
	Records []byte // as [packetpath.DecodeKnownPeers] reads them, the latest first
	Count   int    // of records
	Damaged int    // files that were skipped; their peers become known with their next HELLO
}

// peersWithin is how much older than the newest file in peers.d the others may be. zerotier-one writes the files of its present peers when
// it stops. An older file belongs to a peer that went offline long before.
const peersWithin = time.Hour

// Peers reads the directory that has a file for each peer. It may be missing. The roots of planets are left out: they may be somebody
// else's, and are no clients.
func (h Home) Peers() (Peers, error) {
	p := Peers{Dir: h.path(dirPeers)}
	entries, err := os.ReadDir(p.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return p, err
	}
	type file struct {
		name string
		at   time.Time
	}
	files := make([]file, 0, len(entries))
	for _, e := range entries {
		if fi, err := e.Info(); err == nil && fi.Mode().IsRegular() && filepath.Ext(e.Name()) == ".peer" {
			files = append(files, file{e.Name(), fi.ModTime()})
		}
	}
	slices.SortFunc(files, func(a, b file) int { return b.at.Compare(a.at) })
	worlds := h.Worlds()
	for _, f := range files {
		if files[0].at.Sub(f.at) > peersWithin {
			break
		}
		b, err := os.ReadFile(filepath.Join(p.Dir, f.name))
		if err != nil {
			return p, err
		}
		switch peer, n, err := packetpath.DecodeKnownPeer(b); {
		case err != nil || n != len(b):
			p.Damaged++
		case len(worlds.Planets(peer.Identity)) == 0:
			p.Records = append(p.Records, b...)
			p.Count++
		}
	}
	return p, nil
}
