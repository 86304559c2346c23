package daemon

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/rootd/rootd/geo/mmdb"
	"github.com/rootd/rootd/transport/safefs"
)

// checkGeoDatabase reads the database for -check. A missing file is only a warning, because rootd reads it as soon as it appears.
func checkGeoDatabase(path string, warnings io.Writer) error {
	if path == "" {
		return nil
	}
	switch _, err := mmdb.OpenWith(safefs.Files{}, path); {
	case errors.Is(err, fs.ErrNotExist):
		fmt.Fprintf(warnings, "warning: geo.database: %s does not exist; rootd reads it as soon as it does\n", path)
	case err != nil:
		return fmt.Errorf("geo.database: %w; name a readable, unpacked City database (.mmdb)", err)
	}
	return nil
}
