package rootctl

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"rsc.io/qr"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
)

func newPlanetInspect(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "inspect FILE|current|-",
		Short:   "Show the content of a planet or moon",
		Example: "  rootctl planet inspect current\n  rootctl planet inspect /var/lib/zerotier-one/planet -o json",
		RunE: func(cmd *cobra.Command, args []string) error {
			w, raw, err := e.world(cmd.Context(), args[0])
			d, isDefinition := errors.AsType[*definitionError](err)
			if isDefinition {
				w, err = d.world()
			}
			if err != nil {
				return err
			}
			j := describe(w, raw)
			j.File = args[0]
			if isDefinition {
				j.Bytes, j.Fingerprint = len(d.file), ""
			}
			return e.printWorld(j)
		},
	}
}

func newPlanetExport(e *env) *cobra.Command {
	var format, out string
	c := &cobra.Command{
		Use:   "export FILE|current|-",
		Short: "Convert a planet or moon",
		Long: "export writes to standard output, or to --out. Formats: file (the binary that devices read), base64, hex, definition " +
			"(the JSON of zerotier-idtool, without any secret), qr (a QR code with the base64 form; with --out a PNG picture), " +
			"link (for the ZeroTier app on Android), and link-qr (that link as a QR code).",
		Example: "  rootctl planet export current --out planet\n  rootctl planet export current --format base64\n  rootctl planet export current --format qr --out planet.png",
		RunE: func(cmd *cobra.Command, args []string) error {
			w, raw, err := e.world(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return planetExport(e, w, raw, format, out)
		},
	}
	c.Flags().StringVar(&format, "format", "file", "file, base64, hex, definition, qr, link or link-qr")
	c.Flags().StringVar(&out, "out", "", "file to write instead of standard output")
	_ = c.RegisterFlagCompletionFunc("format", cobra.FixedCompletions(exportFormats, cobra.ShellCompDirectiveNoFileComp))
	return c
}

var exportFormats = []string{"file", "base64", "hex", "definition", "qr", "link", "link-qr"}

func planetExport(e *env, w *vl1.World, raw []byte, format, out string) error {
	if !slices.Contains(exportFormats, format) {
		return usageError("--format %s: choose file, base64, hex, definition, qr, link or link-qr", format)
	}
	content := raw
	switch format {
	case "base64":
		content = []byte(base64.StdEncoding.EncodeToString(raw) + "\n")
	case "hex":
		content = []byte(hex.EncodeToString(raw) + "\n")
	case "definition":
		b, err := json.MarshalIndent(definition(w), "", " ")
		if err != nil {
			return err
		}
		content = append(b, '\n')
	case "link":
		content = []byte(install.PhoneLink(raw) + "\n")
	case "qr", "link-qr":
		text := base64.StdEncoding.EncodeToString(raw)
		if format == "link-qr" {
			text = install.PhoneLink(raw)
		}
		c, err := qr.Encode(text, qr.L)
		if err != nil {
			return &userError{what: fmt.Sprintf("the planet has %d bytes, which is too much for a QR code", len(raw)), hint: "use --format base64"}
		}
		if content = c.PNG(); out == "" {
			content = []byte(qrText(c))
		}
	case "file":
		if out == "" && isTerminal(e.stdout) {
			return usageError("the file is binary: name it with --out, or choose --format base64")
		}
	}
	if out == "" {
		_, err := unescaped(e.stdout).Write(content)
		return err
	}
	if _, err := safefs.Lstat(out); err == nil {
		if err := mayReplace(out, w, w); err != nil {
			return err
		}
	}
	if err := writeWorld(out, content); err != nil {
		return err
	}
	e.note("wrote %s", out)
	return nil
}

// qrText returns a QR code for a terminal. It is always black on white, with two rows of the code in each line.
func qrText(c *qr.Code) string {
	const margin = 2                                                                                             // enough on a white frame
	blocks := map[[2]bool]string{{true, true}: "█", {true, false}: "▀", {false, true}: "▄", {false, false}: " "} // by upper and lower pixel
	var b strings.Builder
	for y := -margin; y < c.Size+margin; y += 2 {
		b.WriteString("\x1b[30;107m")
		for x := -margin; x < c.Size+margin; x++ {
			b.WriteString(blocks[[2]bool{c.Black(x, y), c.Black(x, y+1)}])
		}
		b.WriteString("\x1b[0m\n")
	}
	return b.String()
}

// worldDefinition is the JSON of zerotier-idtool. It has no field for the secret.
type worldDefinition struct {
	ID        string           `json:"id"`
	ObjType   string           `json:"objtype"`
	Roots     []rootDefinition `json:"roots"`
	Signer    string           `json:"signingKey"`
	UpdatesBy string           `json:"updatesMustBeSignedBy"`
	Type      string           `json:"worldType"`
}

type rootDefinition struct {
	Identity  string   `json:"identity"`
	Endpoints []string `json:"stableEndpoints"`
}

// definitionError is returned for a file that holds a [worldDefinition] instead of a signed world.
type definitionError struct{ file []byte }

func (*definitionError) Error() string { return "is the definition of a world, without a signature" }

func (e *definitionError) world() (*vl1.World, error) {
	var d worldDefinition
	broken := func(err error) (*vl1.World, error) { return nil, fmt.Errorf("definition of a world: %w", err) }
	if err := input.JSON(e.file, &d); err != nil {
		return broken(err)
	}
	w := &vl1.World{Type: vl1.WorldPlanet}
	if d.Type == vl1.WorldMoon.String() {
		w.Type = vl1.WorldMoon
	}
	var err error
	if w.ID, err = strconv.ParseUint(d.ID, 16, 64); err != nil {
		return broken(fmt.Errorf("id %q: want up to 16 hexadecimal digits", d.ID))
	}
	if w.UpdateKey, err = vl1.ParsePublicKey(d.UpdatesBy); err != nil {
		return broken(fmt.Errorf("updatesMustBeSignedBy: %w", err))
	}
	for _, r := range d.Roots {
		root := vl1.Root{}
		if root.Identity, err = vl1.ParseIdentity(r.Identity); err != nil {
			return broken(err)
		}
		for _, s := range r.Endpoints {
			if s == "" || s[0] == '/' { // a script found no address of this family
				continue
			}
			ap, err := input.AddrPort(s, defaultPort)
			if err != nil {
				return broken(err)
			}
			root.Endpoints = append(root.Endpoints, ap)
		}
		w.Roots = append(w.Roots, root)
	}
	return w, nil
}

func definition(w *vl1.World) worldDefinition {
	d := worldDefinition{ID: fmt.Sprintf("%x", w.ID), ObjType: "world", Signer: w.UpdateKey.String(), UpdatesBy: w.UpdateKey.String(), Type: w.Type.String(), Roots: []rootDefinition{}}
	for _, r := range w.Roots {
		rd := rootDefinition{Identity: r.Identity.String(), Endpoints: []string{}}
		for _, ap := range r.Endpoints {
			rd.Endpoints = append(rd.Endpoints, fmt.Sprintf("%s/%d", ap.Addr(), ap.Port()))
		}
		d.Roots = append(d.Roots, rd)
	}
	return d
}

func newPlanetVerify(e *env) *cobra.Command {
	var replaces string
	c := &cobra.Command{
		Use:   "verify FILE|current|-",
		Short: "Check a planet or moon: format, identities, signature, and whether devices accept it",
		Long: "verify checks the limits, validates each root's identity (about 50 ms each) and the signature. With --replaces it checks whether a device " +
			"that has the other file accepts this one as an update. Exit code 1 if anything is wrong.",
		Example: "  rootctl planet verify planet\n  rootctl planet verify planet.new --replaces current",
		RunE: func(cmd *cobra.Command, args []string) error {
			return planetVerify(cmd.Context(), e, args[0], replaces)
		},
	}
	c.Flags().StringVar(&replaces, "replaces", "", "the planet or moon that devices hold: FILE, or \"current\"")
	return c
}

type verdict struct {
	Check string `json:"check"`
	OK    bool   `json:"ok"`
	Why   string `json:"why,omitempty"`
}

func planetVerify(ctx context.Context, e *env, name, replaces string) error {
	w, raw, err := e.world(ctx, name)
	if err != nil {
		return err
	}
	var old *vl1.World
	if replaces != "" {
		if old, _, err = e.world(ctx, replaces); err != nil {
			return err
		}
	}
	verdicts, bad := checkWorld(w, old), 0
	for _, v := range verdicts {
		if !v.OK {
			bad++
		}
	}
	if err := e.print(struct {
		worldJSON
		OK     bool      `json:"ok"`
		Checks []verdict `json:"checks"`
	}{describe(w, raw), bad == 0, verdicts}, nil, func() {
		for _, v := range verdicts {
			if v.OK {
				e.printf("ok      %s\n", v.Check)
			} else {
				e.printf("WRONG   %s: %s\n", v.Check, v.Why)
			}
		}
		for _, warning := range worldWarnings(w) {
			e.printf("! %s\n", warning)
		}
	}); err != nil {
		return err
	}
	if bad > 0 {
		return &userError{what: name, err: fmt.Errorf("%d of %d checks failed", bad, len(verdicts))}
	}
	return nil
}

// checkWorld runs every check; old may be nil.
func checkWorld(w, old *vl1.World) []verdict {
	var out []verdict
	add := func(check string, err error) {
		v := verdict{Check: check, OK: err == nil}
		if err != nil {
			v.Why = err.Error()
		}
		out = append(out, v)
	}
	add("at most 4 roots of 32 endpoints", w.Check())
	hasher := vl1.NewHasher()
	for _, r := range w.Roots {
		add("root "+r.Identity.Address.String()+" is genuine", hasher.Validate(&r.Identity))
	}
	if old == nil {
		var err error
		if !w.Verify(&w.UpdateKey) {
			err = errors.New("not signed by the key it names, or damaged")
		}
		add("signed by the key it names", err)
		return out
	}
	add("devices accept it as an update: ID, newer, signature", old.ReplacedBy(w))
	return out
}

func requireValid(name string, w *vl1.World) error {
	for _, v := range checkWorld(w, nil) {
		if !v.OK {
			return &userError{what: name, err: fmt.Errorf("%s: %s", v.Check, v.Why), hint: "see rootctl planet verify " + name}
		}
	}
	return nil
}
