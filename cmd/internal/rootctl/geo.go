package rootctl

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
)

func newGeo(e *env) *cobra.Command {
	return group("geo", "Show the location of addresses and its source",
		"rootd looks up a location in this order: geo.overrides in the server's rootd.toml, cluster-wide settings (rootctl config set geo/PREFIX PLACE), "+
			"the server's database (geo.database), or else that of the cluster (rootctl geo set).",
		newGeoSet(e), newGeoLookup(e), newGeoStatus(e))
}

func newGeoLookup(e *env) *cobra.Command {
	var member string
	c := &cobra.Command{
		Use:   "lookup IP",
		Short: "Show an address's location and its source",
		Long:  "lookup shows the location that a server finds for an address. Steering uses the location that was stored when the device attached: see rootctl explain.",
		Example: "  rootctl geo lookup 203.0.113.7\n  rootctl geo lookup 2001:db8::1 --server ams\n" +
			"  rootctl config set geo/203.0.113.0/24 \"52.37,4.89,25 Amsterdam, NL\"",
		RunE: func(cmd *cobra.Command, args []string) error {
			ip, err := netip.ParseAddr(args[0])
			if err != nil {
				return usageError("%q is not an IP address", args[0])
			}
			p, err := e.rootd().GeoLookup(cmd.Context(), ip, member)
			if err != nil {
				return err
			}
			if e.output == "json" {
				return e.printJSON(p)
			}
			if !p.Known {
				return &userError{
					what: fmt.Sprintf("server %s does not know where %s is", p.Member, p.IP),
					hint: fmt.Sprintf("set it: rootctl config set geo/%s \"LAT,LON\"", netip.PrefixFrom(p.IP, p.IP.BitLen())),
				}
			}
			where := p.Position
			if p.RadiusKm > 0 {
				where += fmt.Sprintf(", within %s km", count(p.RadiusKm))
			}
			source := p.Source
			if p.Network != "" {
				source += ", of " + p.Network
			}
			e.fields("address", p.IP.String(), "position", where, "place", orDash(strings.Trim(p.City+", "+p.Country, ", ")), "known from", source, "server", p.Member)
			return nil
		},
	}
	c.Flags().StringVar(&member, "server", "", "use the data of this server (default: the server that rootctl connects to)")
	return c
}

func newGeoStatus(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Compare the servers' locations and databases",
		Long: "status prints the location and the database of each server. All servers should have the same database, because a device is located by the server " +
			"that it attaches to. The exit code is 1 if they differ, or if this server cannot read its database.",
		Example: "  rootctl geo status\n  rootctl geo status -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := e.rootd().GeoStatus(cmd.Context())
			err = e.print(s, err, func() { geoTable(e, s) })
			switch {
			case err != nil:
				return err
			case s.Refused != "":
				return &userError{what: s.Refused, hint: "replace the file; no restart is needed"}
			case s.Trouble != "":
				return &userError{what: s.Trouble}
			case s.Differ:
				return &userError{what: "servers have different databases of positions", hint: "rootctl geo set gives all servers the same, unless geo.database names another"}
			}
			return nil
		},
	}
}

func geoTable(e *env, s *admin.GeoStatus) {
	database := cmp.Or(s.Path, describeGeoDatabase(s.Cluster))
	if s.Path == "" && s.Cluster == nil {
		database += " (rootctl geo set)"
	}
	e.fields("database here", database, "places", fmt.Sprintf("%s in this server's configuration, %s in the cluster's settings", count(s.Overrides), count(s.Settings)),
		"devices located", fmt.Sprintf("%s of %s", count(s.Located), count(s.Peers)))
	e.printf("\n")
	for m, row := range rows(e, s.Members, "SERVER", "POSITION", "DATABASE", "BUILT", "AGE", "TYPE", "") {
		built, age, note := "-", "-", ""
		if !m.Built.IsZero() {
			built, age = m.Built.UTC().Format(time.DateOnly), days(e.now().Sub(m.Built))
		}
		if m.Differs {
			note = "differs"
		}
		row(m.Name, orDash(m.Position), orDash(m.Hash), built, age, orDash(m.Type), note)
	}
}

func days(d time.Duration) string { return fmt.Sprintf("%d days", max(0, int(d.Hours()/24))) }
