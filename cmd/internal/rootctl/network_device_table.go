package rootctl

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/devicetable"
	"github.com/rootd/rootd/transport/safefs"
)

func newDeviceImport(e *env) *cobra.Command {
	var readmit bool
	c := &cobra.Command{
		Use:   "import NETWORK FILE|-",
		Short: "Add and change devices from a table, all or none",
		Long: "import reads a table as spreadsheets save it, with commas, semicolons or tabs. " +
			"It needs a column \"address\" or \"node id\", " +
			"and also reads name, ip, authorized, owner, note, watch, tags, capabilities, bridge and no_auto_assign. " +
			"Without the column \"authorized\", it authorizes the devices. " +
			"Empty cells, and devices that are not in the table, stay as they are.\n\n" +
			"If a row is wrong, nothing changes, and every bad row is listed with its cause. A second import of a table changes nothing. " +
			"A blocked device stays blocked, unless you add --readmit.\n\n" +
			"rootctl network device list -o csv writes such a table. See also: rootctl help device-tables.",
		Example: "  rootctl network device import home devices.csv --dry-run\n  rootctl network device import home devices.csv",
		RunE: e.inNetwork(func(cmd *cobra.Command, n *admin.Network, args []string) error {
			file, err := e.readTable(args[1])
			if err != nil {
				return err
			}
			return importDevices(cmd.Context(), e, admin.DeviceImport{Network: n.ID, Readmit: readmit, File: file})
		}),
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveDefault
			}
			return e.completeNetworks()(cmd, args, typed)
		},
	}
	c.Flags().BoolVar(&readmit, "readmit", false, "also authorize blocked devices, and give back revoked rights")
	return e.changing(c)
}

// readTable reads a file, or standard input for "-". rootd decodes it.
func (e *env) readTable(name string) ([]byte, error) {
	r := e.stdin
	if name != "-" {
		f, err := safefs.Open(name)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		r = f
	}
	file, err := io.ReadAll(io.LimitReader(r, admin.MaxDeviceTable+1))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if len(file) > admin.MaxDeviceTable {
		what := fmt.Sprintf("%s is larger than %s", name, bytesText(int64(admin.MaxDeviceTable)))
		return nil, &userError{what: what, hint: "split the table, or remove the columns that are not imported"}
	}
	return file, nil
}

func importDevices(ctx context.Context, e *env, q admin.DeviceImport) error {
	send := func(dryRun bool, activity string) (*admin.ImportedDevices, error) {
		line := e.newStatusLine()
		defer line.done()
		line.count("%s %s", activity, bytesText(int64(len(q.File))))
		q.DryRun = dryRun
		return e.rootd().ImportDevices(ctx, &q)
	}
	if e.change.dryRun || e.asks() {
		preview, err := send(true, "checking")
		if err != nil {
			return err
		}
		if e.change.dryRun {
			return e.printImport(preview, admin.MaxImportedListed)
		}
		if err := e.confirmEffects(preview.Effects); err != nil {
			return err
		}
		q.Plan = preview.Plan
	}
	done, err := send(false, "importing")
	if err != nil {
		return err
	}
	e.noteChanged(q.Network)
	const mostListed = 20
	return e.printImport(done, mostListed)
}

func (e *env) printImport(r *admin.ImportedDevices, mostListed int) error {
	e.printEffects(r.Effects)
	return e.print(r, nil, func() {
		listed := r.Devices[:min(len(r.Devices), mostListed)]
		if len(listed) > 0 {
			for d, row := range rows(e, listed, "ROW", "ADDRESS", "NAME", "CHANGE") {
				row(fmt.Sprint(d.Row), d.Address.String(), orDash(d.Name), strings.Join(d.Changes, ", "))
			}
			if more := r.Added + r.Changed - len(listed); more > 0 {
				e.printf("and %s more\n", count(more))
			}
		}
		e.printf("%s\n", r.Summary())
		if e.change.dryRun {
			e.printf("Nothing was changed (--dry-run).\n")
		}
	})
}

// csvAnnotation marks the commands that take -o csv.
const csvAnnotation = "csv"

// printDeviceTable writes devices as a table that import reads.
func (e *env) printDeviceTable(n *admin.Network, devices []admin.Device) error {
	w := devicetable.NewWriter(e.stdout, n)
	for i := range devices {
		if err := w.Write(&devices[i]); err != nil {
			return err
		}
	}
	return w.Flush()
}
