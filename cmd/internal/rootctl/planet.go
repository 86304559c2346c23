package rootctl

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
)

func newPlanet(e *env) *cobra.Command {
	return group("planet", "Make, sign, inspect, verify and publish planets and moons",
		"A planet is the signed list of roots that devices carry; a moon is an additional list of the same kind. Devices accept a newer version "+
			"automatically if it has the same ID and is signed with the same key.\n\n"+
			"As FILE, \"current\" means the planet of the running rootd (or of the data directory), \"-\" standard input.",
		newPlanetMake(e), newPlanetSign(e), newPlanetInspect(e), newPlanetVerify(e), newPlanetExport(e), newPlanetInstall(e), newPlanetLink(e), newPlanetPublish(e), newPlanetPrepare(e), newPlanetStatus(e), newPlanetKey(e))
}

// current names the planet of the running rootd.
const current = "current"

// maxWorldFile is larger than any valid world.
const maxWorldFile = 1 << 17

func readWorld(path string) (*vl1.World, []byte, error) {
	f, err := safefs.Open(path)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	return decodeWorld(path, f)
}

func decodeWorld(name string, r io.Reader) (*vl1.World, []byte, error) {
	file, err := io.ReadAll(io.LimitReader(r, maxWorldFile))
	if err != nil {
		return nil, nil, fmt.Errorf("read %s: %w", name, err)
	}
	raw := input.Bytes(file)
	w, n, err := vl1.DecodeWorld(raw)
	if err != nil {
		if text, _ := input.Word(file); strings.HasPrefix(text, "{") {
			return nil, nil, &userError{what: name, err: &definitionError{file}, hint: "rootctl planet inspect shows it; use the planet file itself, or export it with another --format"}
		}
		return nil, nil, &userError{what: name, err: err, hint: "a planet or moon file is binary, and a copy as text or > in PowerShell damages it: copy it again, or write it with --out or --format base64"}
	}
	if n != len(raw) {
		return nil, nil, &userError{what: fmt.Sprintf("%s: %d bytes after the end of the %s", name, len(raw)-n, w.Type)}
	}
	return w, raw, nil
}

// world reads a file, standard input ("-") or the current planet.
func (e *env) world(ctx context.Context, name string) (*vl1.World, []byte, error) {
	switch name {
	case "-":
		return decodeWorld("standard input", e.stdin)
	case current:
		return e.currentPlanet(ctx)
	}
	return readWorld(name)
}

// currentPlanet gets the planet from rootd, or from the data directory if rootd is not running.
func (e *env) currentPlanet(ctx context.Context) (*vl1.World, []byte, error) {
	p, err := e.rootd().Planet(ctx)
	if err == nil {
		return decodeWorld("the current planet", strings.NewReader(string(p.Raw)))
	}
	d, dirErr := datadir.Read(e.dataDir)
	if e.socket != "" || dirErr != nil {
		return nil, nil, err
	}
	e.note("note: rootd does not answer, the planet is the one in %s", e.dataDir)
	return d.Planet, d.PlanetRaw, nil
}

func (e *env) defaultKey() string { return filepath.Join(e.dataDir, datadir.FileKey) }

// parseEndpoints reads "ip:port,ip:port", or "ip/port" as zerotier-one writes them.
func parseEndpoints(list string) ([]netip.AddrPort, error) {
	var out []netip.AddrPort
	for part := range strings.SplitSeq(list, ",") {
		ap, err := parseEndpoint(part)
		if err != nil {
			return nil, err
		}
		if slices.Contains(out, ap) {
			return nil, usageError("endpoint %s is listed twice", ap)
		}
		out = append(out, ap)
	}
	return out, nil
}

func parseEndpoint(s string) (netip.AddrPort, error) {
	ap, err := input.AddrPort(s, defaultPort)
	if err != nil {
		return ap, usageError("endpoint %v (names are not possible: planets hold addresses)", err)
	}
	switch a := ap.Addr(); {
	case ap.Port() == 0:
		return ap, usageError("endpoint %s has port 0", s)
	case a.IsUnspecified(), a.IsMulticast(), a.IsLinkLocalUnicast():
		return ap, usageError("endpoint %s cannot be reached by devices: use a public address", s)
	}
	return ap, nil
}

// hasRoot reports whether a world names a root.
func hasRoot(w *vl1.World, root vl1.Identity) bool {
	return slices.ContainsFunc(w.Roots, func(r vl1.Root) bool { return r.Identity == root })
}

// rootEndpoints returns the endpoints of a root in a world.
func rootEndpoints(w *vl1.World, root vl1.Identity) []netip.AddrPort {
	for _, r := range w.Roots {
		if r.Identity == root {
			return r.Endpoints
		}
	}
	return nil
}

type worldJSON struct {
	File        string     `json:"file,omitempty"`
	Type        string     `json:"type"`
	ID          string     `json:"id"`
	Timestamp   uint64     `json:"timestamp"`
	Time        time.Time  `json:"time"`
	Fingerprint string     `json:"fingerprint"`
	Bytes       int        `json:"bytes"`
	UpdateKey   string     `json:"updates_must_be_signed_by"`
	SelfSigned  bool       `json:"signed_by_that_key"`
	Roots       []rootJSON `json:"roots"`
	Warnings    []string   `json:"warnings,omitzero"`
}

type rootJSON struct {
	Address   vl1.Address      `json:"address"`
	Identity  string           `json:"identity"`
	Endpoints []netip.AddrPort `json:"endpoints"`
}

func describe(w *vl1.World, raw []byte) worldJSON {
	j := worldJSON{
		Type: w.Type.String(), ID: worldID(w.ID), Timestamp: w.Timestamp, Time: time.UnixMilli(int64(w.Timestamp)).UTC(),
		Fingerprint: datadir.Fingerprint(raw), Bytes: len(raw), UpdateKey: w.UpdateKey.String(), SelfSigned: w.Verify(&w.UpdateKey),
		Roots: []rootJSON{}, Warnings: worldWarnings(w),
	}
	for _, r := range w.Roots {
		j.Roots = append(j.Roots, rootJSON{Address: r.Identity.Address, Identity: r.Identity.String(), Endpoints: r.Endpoints})
	}
	return j
}

// worldWarnings returns warnings about content that is allowed but probably unintended.
func worldWarnings(w *vl1.World) []string {
	var out []string
	if w.Type == vl1.WorldPlanet && (w.ID == vl1.WorldIDEarth || w.ID == vl1.WorldIDMars) {
		out = append(out, "the ID belongs to a planet that is built into clients")
	}
	if len(w.Roots) == 0 {
		out = append(out, "it names no root: devices that accept it lose all roots")
	}
	for _, r := range w.Roots {
		if len(r.Endpoints) == 0 {
			out = append(out, fmt.Sprintf("root %s has no endpoint: devices cannot find it", r.Identity.Address))
		}
		if !slices.Equal(r.Endpoints, vl1.Interleave(r.Endpoints)) {
			out = append(out, fmt.Sprintf("root %s: IPv4 and IPv6 endpoints are not interleaved, so the first of each family gets most devices", r.Identity.Address))
		}
		out = append(out, datadir.EndpointWarnings(r.Endpoints)...)
	}
	return out
}

func (e *env) printWorld(j worldJSON) error {
	return e.print(j, nil, func() {
		signed, version := "yes, by the key that must sign updates", fmt.Sprintf("%d (%s)", j.Timestamp, stamp(j.Time))
		switch {
		case j.Fingerprint == "":
			signed, version = "no: a definition has no signature and no version", ""
		case !j.SelfSigned:
			signed = "not by the key that must sign updates: unsigned, damaged, or an update from an older key"
		}
		e.fields(
			"file", j.File,
			"type", j.Type,
			"id", j.ID,
			"version", version,
			"fingerprint", j.Fingerprint,
			"size", fmt.Sprintf("%d bytes", j.Bytes),
			"update key", j.UpdateKey[:32]+"...",
			"signed", signed,
		)
		for _, r := range j.Roots {
			e.printf("\nroot %s\n", r.Address)
			for _, ap := range r.Endpoints {
				e.printf("  %s\n", ap)
			}
		}
		for i, w := range j.Warnings {
			if i == 0 {
				e.printf("\n")
			}
			e.printf("! %s\n", w)
		}
	})
}
