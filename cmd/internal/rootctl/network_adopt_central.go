package rootctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/adopt"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const centralTokenVariable = "ZT_TOKEN" // as in the examples of ZeroTier's manual

// isCentral reports whether the arguments of adopt are the API of Central or its files, and not the directory of a zerotier-one.
func isCentral(sources []string) bool {
	source := sources[0]
	if len(sources) > 1 || source == "-" || isURL(source) {
		return true
	}
	info, err := safefs.Stat(source)
	if err != nil {
		return strings.EqualFold(filepath.Ext(source), ".json")
	}
	_, notHome := safefs.Stat(filepath.Join(source, "identity.public"))
	return !info.IsDir() || notHome != nil && !(adopt.Home{Dir: source}).HasNetworks() && len(jsonFilesIn(source)) > 0
}

func isURL(text string) bool {
	return strings.HasPrefix(text, "https://") || strings.HasPrefix(text, "http://")
}

func jsonFilesIn(dir string) (paths []string) {
	entries, _ := safefs.ReadDir(dir) // a file has none
	for _, entry := range entries {
		if strings.EqualFold(filepath.Ext(entry.Name()), ".json") && !strings.HasPrefix(entry.Name(), ".") {
			paths = append(paths, filepath.Join(dir, entry.Name()))
		}
	}
	return paths
}

// centralAdoption is the result for one network of Central.
type centralAdoption struct {
	adoption
	From       vl2.NetworkID        `json:"from"`
	Authorized int                  `json:"authorized"`
	Move       *admin.NewInvitation `json:"move,omitempty"` // the line for its devices

	canMove bool
}

func adoptCentral(ctx context.Context, e *env, sources []string, o *networkAdoptOptions) error {
	if o.upstream {
		return &userError{what: "--upstream: Central's data has no planet", hint: "give it that of a device: rootctl upstream set FILE"}
	}
	networks, err := e.readCentral(ctx, sources, o)
	if err != nil {
		return err
	}
	results, fresh, err := e.planSuccessors(ctx, networks)
	if err != nil {
		return err
	}
	// Not adoptAll: Central has not validated the identities for this root, and the devices send a HELLO when they move.
	changes := adoptionChanges(fresh)
	_, err = sendAdoption(ctx, changes, e.rootd().AdoptNetworks, true)
	if err == nil && !o.dryRun && len(fresh) > 0 {
		_, err = sendAdoption(ctx, changes, e.rootd().AdoptNetworks, false)
	}
	if err != nil {
		return err
	}
	var noLine error
	for i := range results {
		r := &results[i]
		switch {
		case o.dryRun && r.State == "adopted":
			r.State = "would be adopted"
		case !o.dryRun && r.canMove:
			r.Move, err = e.moveLine(ctx, admin.InvitationRequest{Network: r.ID, MovesFrom: r.From})
			noLine = cmp.Or(noLine, err)
		}
	}
	noteOtherNames(ctx, e, len(results), func(i int) *adoption { return &results[i].adoption })
	if err := e.print(results, nil, func() { e.printCentralAdoptions(ctx, results) }); err != nil || noLine == nil {
		return err
	}
	hint := strings.TrimPrefix(hintOf(noLine)+"; then rootctl network move NETWORK prints it", "; ")
	return &userError{what: "the networks are adopted, but there is no line for their devices", err: noLine, hint: hint}
}

// planSuccessors returns the result for each network, and those that have to be created.
func (e *env) planSuccessors(ctx context.Context, all []*adopt.CentralNetwork) (results []centralAdoption, fresh []admin.Adopted, _ error) {
	root, err := e.rootAddress(ctx)
	if err != nil {
		return nil, nil, err
	}
	have, err := e.rootd().Networks(ctx)
	if err != nil {
		return nil, nil, err
	}
	taken := func(id vl2.NetworkID) bool {
		return slices.ContainsFunc(have, func(n admin.Network) bool { return n.ID == id }) ||
			slices.ContainsFunc(fresh, func(n admin.Adopted) bool { return n.ID == id })
	}
	for _, c := range all {
		r := centralAdoption{From: c.ID}
		switch i := slices.IndexFunc(have, func(n admin.Network) bool { return adopt.MovedFrom(&n.NetworkSettings) == c.ID }); {
		case i >= 0:
			n := &have[i]
			r.adoption = adoption{n.ID, n.Name, n.Devices, "exists", []string{"it exists here already, so its settings and devices stay as they are"}}
			r.Authorized, r.canMove = n.Authorized, !dropsAll(n.Rules)
		case !c.HasMembers:
			r.State, r.Warnings = "left out", []string{fmt.Sprintf("the files lack its members: add the answer of GET /network/%s/member", c.ID)}
		default:
			s, err := c.Successor(adopt.SuccessorID(c.ID, root, taken))
			if err != nil {
				return nil, nil, err
			}
			r.adoption, r.canMove = adoption{s.ID, s.Name, len(s.Devices), "adopted", s.Warnings}, !s.LacksRules
			r.Authorized = countAuthorized(s.Devices)
			fresh = append(fresh, s.Adopted)
		}
		results = append(results, r)
	}
	if !slices.ContainsFunc(results, func(r centralAdoption) bool { return r.ID != 0 }) {
		return nil, nil, fmt.Errorf("network %s: %s", results[0].From, results[0].Warnings[0])
	}
	return results, fresh, nil
}

func dropsAll(rules []vl2.Rule) bool { return len(rules) == 1 && rules[0].Type == vl2.ActionDrop }

func countAuthorized(devices []admin.DeviceChange) (n int) {
	for i := range devices {
		if devices[i].Authorized {
			n++
		}
	}
	return n
}

func (e *env) rootAddress(ctx context.Context) (vl1.Address, error) {
	controllers, err := e.rootd().Controllers(ctx)
	if err != nil {
		return 0, err
	}
	for _, c := range controllers {
		if c.Root {
			return c.Address, nil
		}
	}
	return 0, errors.New("rootd does not name its own controller")
}

func (e *env) printCentralAdoptions(ctx context.Context, results []centralAdoption) {
	for r, row := range rows(e, results, "AT CENTRAL", "ID", "NAME", "DEVICES", "AUTHORIZED", "STATE") {
		if r.ID == 0 {
			row(r.From.String(), "-", "-", "-", "-", r.State)
		} else {
			row(r.From.String(), r.ID.String(), orDash(r.Name), count(r.Devices), count(r.Authorized), r.State)
		}
	}
	for i := range results {
		r := &results[i]
		for _, w := range r.Warnings {
			e.note("warning: network %s: %s", r.From, w)
		}
		switch {
		case r.Move != nil:
			e.printf("\n")
			e.printMove(r.Move)
		case r.ID != 0 && !r.canMove:
			e.note("next: write the rules of %s; then rootctl network move %[1]s prints the command for its devices", r.ID)
		}
	}
	e.note("note: the MAC address of each device changes with the ID of its network.")
	e.noteOwnPlanet(ctx)
}

// readCentral returns the networks that the operator has chosen.
func (e *env) readCentral(ctx context.Context, sources []string, o *networkAdoptOptions) ([]*adopt.CentralNetwork, error) {
	if len(sources) == 1 && isURL(sources[0]) {
		return e.fetchCentral(ctx, sources[0], o)
	}
	var files adopt.CentralFiles
	for _, source := range sources {
		paths := jsonFilesIn(source)
		if paths == nil {
			paths = []string{source}
		}
		for _, path := range paths {
			content, err := e.readFileOrStdin(path)
			if err != nil {
				return nil, err
			}
			if err := files.Add(path, content); err != nil {
				return nil, err
			}
		}
	}
	all, err := files.Networks()
	if err != nil {
		return nil, err
	}
	return chooseCentral(all, o.networks)
}

func (e *env) readFileOrStdin(path string) ([]byte, error) {
	if path == "-" {
		return io.ReadAll(e.stdin)
	}
	return safefs.ReadFile(path)
}

func (e *env) fetchCentral(ctx context.Context, address string, o *networkAdoptOptions) ([]*adopt.CentralNetwork, error) {
	token, err := e.centralToken(o.tokenFile)
	if err != nil {
		return nil, err
	}
	api, err := adopt.NewCentralAPI(address, token)
	if err != nil {
		return nil, &userError{err: err, usage: true}
	}
	progress := e.newStatusLine()
	defer progress.done()
	progress.set("listing the networks at Central")
	all, err := api.List(ctx)
	if err == nil {
		all, err = chooseCentral(all, o.networks)
	}
	for i := 0; i < len(all) && err == nil; i++ {
		progress.set(fmt.Sprintf("reading network %d of %d", i+1, len(all)))
		all[i], err = api.Read(ctx, all[i].ID)
	}
	return all, err
}

// centralToken also takes the header as the manual of Central prints it.
func (e *env) centralToken(file string) (string, error) {
	content := []byte(e.getenv(centralTokenVariable))
	if file != "" {
		var err error
		if content, err = e.readFileOrStdin(file); err != nil {
			return "", err
		}
	}
	line, err := input.Line(content)
	if err != nil {
		return "", &userError{what: "cannot read the token", err: err}
	}
	words := strings.Fields(line)
	if len(words) == 0 {
		return "", &userError{what: "Central needs an API token", hint: "put it into a file, and add --token-file FILE"}
	}
	return input.Word([]byte(strings.TrimPrefix(words[len(words)-1], centralTokenVariable+"=")))
}

// chooseCentral returns the networks that have one of some IDs or names. Without any, it returns all.
func chooseCentral(all []*adopt.CentralNetwork, wanted []string) (chosen []*adopt.CentralNetwork, err error) {
	if len(wanted) == 0 {
		return all, nil
	}
	for _, text := range wanted {
		matches := slices.DeleteFunc(slices.Clone(all), func(c *adopt.CentralNetwork) bool {
			return !strings.EqualFold(text, c.ID.String()) && !strings.EqualFold(text, c.Name())
		})
		if len(matches) != 1 {
			what := fmt.Sprintf("Central has %s with the ID or name %q", plural(len(matches), "network", "networks"), text)
			return nil, &userError{what: what, hint: "name one by its ID; --dry-run without --network lists them"}
		}
		if !slices.Contains(chosen, matches[0]) {
			chosen = append(chosen, matches[0])
		}
	}
	return chosen, nil
}
