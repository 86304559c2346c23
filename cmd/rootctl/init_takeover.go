package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/controller"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// takeover is what init reads from the home directory of the zerotier-one that the new root replaces.
type takeover struct {
	identity string   // file
	planet   string   // file; it may be missing
	port     uint16   // UDP port of the zerotier-one; 0: unknown
	moons    []string // files
	peers    []byte   // records as [packetpath.DecodeKnownPeers] reads them, the latest first
	count    int      // number of records in peers
	networks []admin.Adopted
	warnings []string
}

// Names in the home directory of zerotier-one.
const (
	ztPeers    = "peers.d"
	ztMoons    = "moons.d"
	ztNetworks = "controller.d/network"
	ztPort     = "zerotier-one.port"
	ztPID      = "zerotier-one.pid"
)

// readTakeover reads the home directory of a zerotier-one. path is the directory, or the identity.secret in it. The result is nil if the
// identity is not in such a directory.
func readTakeover(path string) (*takeover, error) {
	dir := path
	if fi, err := os.Stat(path); err != nil || !fi.IsDir() {
		dir = filepath.Dir(path)
		if !exists(filepath.Join(dir, ztPeers)) && !exists(filepath.Join(dir, ztPort)) {
			return nil, nil //nolint:nilnil // a single file is a valid argument
		}
	} else {
		path = filepath.Join(dir, datadir.FileSecret)
	}
	t := &takeover{identity: path, planet: filepath.Join(dir, datadir.FilePlanet)}
	if port := readNumber(filepath.Join(dir, ztPort)); port <= math.MaxUint16 {
		t.port = uint16(port)
	}
	if pid := readNumber(filepath.Join(dir, ztPID)); pid != 0 { // zerotier-one removes this file at a clean stop
		t.warnings = append(t.warnings, notStopped(pid))
	}
	var err error
	if t.moons, err = filepath.Glob(filepath.Join(dir, ztMoons, "*.moon")); err != nil {
		return nil, err
	}
	if exists(filepath.Join(dir, ztNetworks)) {
		if t.networks, err = readController(dir); err != nil {
			return nil, err
		}
	}
	return t, t.readPeers(filepath.Join(dir, ztPeers))
}

func notStopped(pid int) string {
	p, err := os.FindProcess(pid)
	if err == nil {
		err = p.Signal(syscall.Signal(0))
	}
	if err == nil || errors.Is(err, fs.ErrPermission) {
		return "zerotier-one is still running, and writes the addresses of its clients when it stops: stop it, then run this command again"
	}
	return "zerotier-one did not write the addresses of its clients when it ended: some clients may need four minutes to find this root again"
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// readNumber returns 0 if the file does not hold a number.
func readNumber(path string) int {
	b, err := os.ReadFile(path)
	if err != nil {
		return 0
	}
	n, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil {
		return 0
	}
	return max(0, n)
}

// peersWithin is how much older than the newest file in peers.d the others may be. zerotier-one writes the files of its present peers when
// it stops. An older file belongs to a peer that went offline long before.
const peersWithin = time.Hour

// readPeers reads a directory with a file for each peer. It skips damaged files: those peers become known with their next HELLO.
func (t *takeover) readPeers(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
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
	damaged := 0
	for _, f := range files {
		if files[0].at.Sub(f.at) > peersWithin {
			break
		}
		b, err := os.ReadFile(filepath.Join(dir, f.name))
		if err != nil {
			return err
		}
		if _, n, err := packetpath.DecodeKnownPeer(b); err != nil || n != len(b) {
			damaged++
			continue
		}
		t.peers = append(t.peers, b...)
		t.count++
	}
	if damaged > 0 {
		t.warnings = append(t.warnings, fmt.Sprintf("%s in %s cannot be read: these clients may need four minutes to find this root again", plural(damaged, "file", "files"), dir))
	}
	return nil
}

// usePlanet returns the planet file if it lists this root, because clients have that planet already. Other planets are ignored.
func (t *takeover) usePlanet(self vl1.Identity) string {
	w, _, err := readWorld(t.planet)
	if err != nil || !hasRoot(w, self) {
		return ""
	}
	return t.planet
}

// install copies the peers, moons and networks into the data directory. rootd contacts the peers when it starts, and creates the networks.
func (t *takeover) install(d *datadir.Dir) error {
	t.networks = slices.DeleteFunc(t.networks, func(n admin.Adopted) bool { return n.ID.Controller() != d.Identity.Address }) // zerotier-one did not serve these either
	if exists(filepath.Join(d.Path, datadir.DirRaft)) {
		t.networks = nil // rootd has run before, so only rootctl network adopt can add them
	}
	if len(t.networks) > 0 {
		b, err := json.Marshal(t.networks)
		if err == nil {
			err = datadir.WriteFile(filepath.Join(d.Path, controller.FileNetworks), b, 0o600)
		}
		if err != nil {
			return fmt.Errorf("write %s: %w", controller.FileNetworks, err)
		}
		for i := range t.networks {
			for _, w := range t.networks[i].Warnings {
				t.warnings = append(t.warnings, fmt.Sprintf("network %s: %s", t.networks[i].ID, w))
			}
		}
	}
	if t.count > 0 {
		if err := datadir.WriteFile(filepath.Join(d.Path, datadir.FilePeers), t.peers, 0o600); err != nil {
			return fmt.Errorf("write %s: %w", datadir.FilePeers, err)
		}
	}
	for _, from := range t.moons {
		w, raw, err := readWorld(from)
		if err == nil && w.Type != vl1.WorldMoon {
			err = fmt.Errorf("%s is a %v", from, w.Type)
		}
		if err == nil {
			err = w.Check()
		}
		if err != nil {
			t.warnings = append(t.warnings, fmt.Sprintf("moon not taken over: %v", err))
			continue
		}
		to := filepath.Join(d.Path, ztMoons, filepath.Base(from))
		if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
			return err
		}
		if err := datadir.CreateFile(to, raw, 0o644); err != nil && !errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("copy moon: %w", err)
		}
	}
	return nil
}

// listen returns the flag that rootd needs to use the port of the zerotier-one, "" if it is the usual one.
func (t *takeover) listen() string {
	if t == nil || t.port == 0 || t.port == defaultPort {
		return ""
	}
	return fmt.Sprintf(" -listen 0.0.0.0:%d,[::]:%[1]d", t.port)
}
