package console

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io"
	"net/http"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/devicetable"
)

// importData is the form for a table of devices, or what the table does.
type importData struct {
	networkData
	Reached  string                 // whether the devices have confirmed the import
	Result   *admin.ImportedDevices // nil: no table was sent yet
	Unlisted int                    // devices that Result counts and does not list
	// Checked is the table in base64 after a dry run. The page sends it again, because a browser does not keep the chosen file.
	Checked string
	Readmit bool
}

// deviceImport is the page that takes a table of devices. It shows the changes before it makes them.
func deviceImport() *page {
	return &page{
		path: "/networks/{id}/import", template: "import.html", tab: "/networks", maxUpload: admin.MaxDeviceTable/3*4 + maxForm,
		manual: "device-tables.md",
		show: func(q *request) (any, error) {
			n, err := q.network()
			return &importData{Network: n, Part: "import"}, err
		},
		do: map[string]action{"check": {networks, importTable(true)}, "import": {networks, importTable(false)}},
	}
}

func importTable(dryRun bool) func(*request) (string, error) {
	return inNetwork(func(q *request, n *admin.Network) (string, error) {
		importer, ok := q.Source.(admin.DeviceImporter)
		if !ok {
			return "", &admin.Error{Status: http.StatusNotImplemented, Why: "this server does not import tables"}
		}
		table, err := q.uploadedTable()
		if err != nil {
			return "", badInput(err)
		}
		d := &importData{Network: n, Part: "import", Readmit: q.PostForm.Has("readmit")}
		sent := &admin.DeviceImport{Network: n.ID, DryRun: dryRun, Readmit: d.Readmit, File: table}
		if d.Result, err = importer.ImportDevices(q.recordedAs(""), sent); err != nil { // it words the record
			return "", err
		}
		d.Unlisted = d.Result.Added + d.Result.Changed - len(d.Result.Devices)
		if dryRun {
			d.Checked = base64.StdEncoding.EncodeToString(table)
		} else if after, err := q.network(); err == nil {
			d.Network = after
			q.changed = append(q.changed, n.ID)
			d.Reached = q.awaitDevices("The table is imported")
		}
		if q.attempt.What != "" && !q.attempt.Recorded {
			q.Record(q.Context(), q.session.user, q.attempt.What)
		}
		q.result = d
		return "", nil
	})
}

// uploadedTable returns the chosen file, or the one that was checked before.
func (q *request) uploadedTable() ([]byte, error) {
	if q.PostForm.Has("checked") {
		return base64.StdEncoding.DecodeString(q.PostForm.Get("checked"))
	}
	f, about, err := q.FormFile("table")
	if err != nil {
		return nil, errors.New("choose a file")
	}
	defer f.Close()
	if about.Size > admin.MaxDeviceTable {
		return nil, errors.New("the file is larger than 64 MiB: split the table")
	}
	return io.ReadAll(f)
}

// deviceExport is the download of the devices of a network, as a table that [deviceImport] takes.
func deviceExport() *page {
	return &page{
		path: "/networks/{id}/devices.csv",
		show: func(q *request) (any, error) {
			n, err := q.network()
			if err != nil {
				return nil, err
			}
			table := bytes.NewBufferString("\ufeff") // without the byte order mark, Excel does not read UTF-8
			w := devicetable.NewWriter(table, n)
			err = errors.Join(q.Devices(q.Context(), n.ID, "", w.Write), w.Flush())
			return &file{name: n.ID.String() + "-devices.csv", content: table.Bytes()}, err
		},
	}
}
