package rootctl

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/wait"
)

func newGeoSet(e *env) *cobra.Command {
	limit := 5 * time.Minute
	c := &cobra.Command{
		Use:   "set FILE|URL|none",
		Short: "Give all servers a database of locations",
		Long: "set gives the cluster a City database in the MaxMind format, plain or as .gz or .tar.gz, and waits until all servers that are up use it. " +
			"They find their own positions in it, and later servers get it by themselves. A server with geo.database in its rootd.toml keeps that.\n\n" +
			"The leader downloads a URL again every day. {month} in it stands for the year and the month, such as 2026-12. The URL is sealed in the log, " +
			"because it may hold a licence key.",
		Example: "  rootctl geo set GeoLite2-City.mmdb\n  rootctl geo set 'https://download.db-ip.com/free/dbip-city-lite-{month}.mmdb.gz'\n  rootctl geo set none",
		RunE: func(cmd *cobra.Command, args []string) error {
			db, err := e.setGeoDatabase(cmd.Context(), args[0])
			if err == nil && db.Hash != "" && limit > 0 {
				err = e.awaitGeoDatabase(cmd.Context(), db, limit)
			}
			return e.print(db, err, func() { e.fields("database", describeGeoDatabase(db)) })
		},
	}
	durationVar(c.Flags(), &limit, "wait", limit, "longest wait for the servers; 0: do not wait")
	return c
}

func (e *env) setGeoDatabase(ctx context.Context, source string) (*admin.GeoDatabase, error) {
	switch {
	case source == "none":
		return e.rootd().RemoveGeoDatabase(ctx)
	case strings.Contains(source, "://"):
		e.note("the server downloads and checks the database")
		return e.rootd().SetGeoDatabase(ctx, &admin.GeoDatabaseFile{FromURL: true, Body: strings.NewReader(source)})
	}
	if _, err := safefs.Stat(source); err != nil {
		return nil, err
	}
	return send(e, source, func(file io.Reader) (*admin.GeoDatabase, error) {
		return e.rootd().SetGeoDatabase(ctx, &admin.GeoDatabaseFile{Body: file})
	})
}

// awaitGeoDatabase waits until the members that are up report a database.
func (e *env) awaitGeoDatabase(ctx context.Context, db *admin.GeoDatabase, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	line := e.newStatusLine()
	defer line.done()
	lacking := []string{"all"}
	if wait.Until(ctx, time.Second/2, func() bool {
		s, err := e.rootd().GeoStatus(ctx)
		members, membersErr := e.rootd().Members(ctx)
		if err != nil || membersErr != nil {
			return false
		}
		lacking = nil
		for _, g := range s.Members {
			if g.Hash != db.Hash && slices.ContainsFunc(members.Members, func(m admin.Member) bool { return m.Name == g.Name && m.Status == admin.StatusUp }) {
				lacking = append(lacking, g.Name)
			}
		}
		line.count("waiting for %s", strings.Join(lacking, ", "))
		return len(lacking) == 0
	}) {
		return nil
	}
	return &userError{
		what: "the cluster has the database, but these servers do not use it yet: " + strings.Join(lacking, ", "),
		hint: "rootctl geo status there shows why; geo.database in rootd.toml takes its place",
	}
}

func describeGeoDatabase(db *admin.GeoDatabase) string {
	if db == nil || db.Hash == "" {
		return "none"
	}
	text := fmt.Sprintf("%s of %s, %s, %s", db.Type, db.Built.Format(time.DateOnly), bytesText(db.Bytes), db.Hash)
	if db.Host != "" {
		text += "; refreshed daily from " + db.Host
	}
	return text
}
