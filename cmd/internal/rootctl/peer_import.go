package rootctl

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl1"
)

type importOptions struct{ yes, unchecked bool }

func newPeerImport(e *env) *cobra.Command {
	var o importOptions
	c := &cobra.Command{
		Use:   "import FILE",
		Short: "Add identities before their devices send a HELLO",
		Long: "import adds identities to the log. FILE has one per line, in the format of identity.public or identity.secret (\"-\" reads standard input); only the public part is sent. " +
			"The root then skips the expensive identity check at each device's first HELLO. This helps when many devices arrive at once, for example from another root.\n\n" +
			"import checks every identity first, which takes about 12 ms each per core. If one is invalid, nothing is imported. --unchecked skips this. Use it only for load tests: " +
			"an invalid identity would take the address of the genuine one.\n\n" +
			"You can run import twice: known devices are left unchanged. If another identity already holds an address, it is listed and the exit code is 1.",
		Example: "  rootctl device import identities.txt --yes\n  rootswarm -synthetic -clients 50000 -list | rootctl device import - --unchecked --yes",
		RunE:    func(cmd *cobra.Command, args []string) error { return peerImport(cmd.Context(), e, args[0], o) },
	}
	c.Flags().BoolVar(&o.yes, "yes", false, "import them; without this flag nothing is changed")
	c.Flags().BoolVar(&o.unchecked, "unchecked", false, "do not check the identities")
	return c
}

func peerImport(ctx context.Context, e *env, file string, o importOptions) error {
	ids, err := readImport(e, file)
	if err != nil {
		return err
	}
	line := e.newStatusLine()
	defer line.done()
	if !o.unchecked {
		if err := checkIdentities(ctx, line, ids); err != nil {
			return err
		}
	}
	if !o.yes {
		return &userError{what: fmt.Sprintf("%s ready to import; nothing was changed", plural(len(ids), "identity", "identities")), hint: "add --yes to import them"}
	}
	var total admin.Imported
	done := 0
	for batch := range slices.Chunk(ids, admin.MaxImport) {
		r, err := e.rootd().ImportPeers(ctx, batch)
		if err != nil {
			return fmt.Errorf("after %d of %d identities: %w", done, len(ids), err)
		}
		done += len(batch)
		total.Created += r.Created
		total.Known += r.Known
		total.Collisions = append(total.Collisions, r.Collisions...)
		line.count("%d of %d identities", done, len(ids))
	}
	line.done()
	err = e.print(total, nil, func() {
		e.printf("%s imported, %s already known\n", plural(total.Created, "device", "devices"), count(total.Known))
	})
	if n := len(total.Collisions); n > 0 {
		return &userError{
			what: fmt.Sprintf("%s refused, because other identities hold the addresses: %v", plural(n, "identity", "identities"), total.Collisions[:min(n, 10)]),
			hint: "rootctl device show ADDRESS shows the holder, which keeps the address until it expires",
		}
	}
	return err
}

// readImport reads all identities of a file. It stops at the first error and reports its line.
func readImport(e *env, file string) ([]vl1.Identity, error) {
	all, err := e.readText(file)
	if err != nil {
		return nil, err
	}
	var ids []vl1.Identity
	seen := make(map[vl1.Address]int)
	n := 0
	for text := range strings.Lines(all) {
		n++
		if text, _ = input.Word([]byte(text)); text == "" || text[0] == '#' {
			continue
		}
		id, _, err := publicIdentity(text)
		if err != nil {
			return nil, &userError{what: fmt.Sprintf("%s, line %d", file, n), err: err}
		}
		if before, ok := seen[id.Address]; ok {
			if ids[before].Key == id.Key {
				continue
			}
			return nil, &userError{what: fmt.Sprintf("%s, line %d: another identity of the file has the address %v, too", file, n, id.Address)}
		}
		seen[id.Address] = len(ids)
		ids = append(ids, id)
	}
	if len(ids) == 0 {
		return nil, &userError{what: file + " holds no identities", hint: "write one identity per line, in the format of identity.public"}
	}
	return ids, nil
}

// publicIdentity reads an identity, and drops a secret part.
func publicIdentity(text string) (id vl1.Identity, secret bool, err error) {
	if strings.Count(text, ":") <= 2 {
		id, err = vl1.ParseIdentity(text)
		return id, false, err
	}
	s, err := vl1.ParseSecretIdentity(text)
	if err != nil {
		return id, true, err
	}
	return s.Identity, true, nil
}

func checkIdentities(ctx context.Context, line *statusLine, ids []vl1.Identity) error {
	var done atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for batch := range slices.Chunk(ids, 20) {
		g.Go(func() error {
			h := vl1.NewHasher()
			for i := range batch {
				if ctx.Err() != nil {
					return ctx.Err()
				}
				if err := h.Validate(&batch[i]); err != nil {
					return &userError{what: fmt.Sprintf("identity %v is not valid, nothing is imported", batch[i].Address), err: err, hint: "for load tests with made-up identities, use --unchecked"}
				}
			}
			line.count("%d of %d identities checked", done.Add(int64(len(batch))), len(ids))
			return nil
		})
	}
	return g.Wait()
}
