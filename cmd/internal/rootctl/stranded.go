package rootctl

import (
	"context"
	"errors"
	"net/netip"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
)

// strandedShown is how many stranded devices a command prints.
const strandedShown = 10

// printStranded names the devices that may not find the root. condition says when, such as "without server ams1". s may be nil.
func (e *env) printStranded(s *admin.Stranded, condition string) {
	if s == nil {
		return
	}
	if s.Count > 0 {
		e.printf("! %s, %s no working address of this root:\n", condition, plural(s.Count, "device may know", "devices may know"))
		shown := s.Devices[:min(len(s.Devices), strandedShown)]
		for d, row := range rows(e, shown, "  DEVICE", "NAME", "LAST SEEN", "PLANET OF") {
			row("  "+d.Address.String(), orDash(d.Name), ago(e.now(), d.LastSeen), stamp(d.Planet))
		}
		if more := s.Count - len(shown); more > 0 {
			e.printf("  and %s more; -o json lists up to 100\n", count(more))
		}
		e.printf("  Keep an old address working until they have been online, or give them the planet file: rootctl planet install\n")
		if s.OtherRoots {
			e.printf("  A device also finds its way if its planet has the other root already; rootd cannot tell that.\n")
		}
	}
	if s.Unknown > 0 {
		e.printf("not checked: %s whose planet is unknown\n", plural(s.Unknown, "device", "devices"))
	}
}

// strandedWithout asks rootd which devices would be stranded without some endpoints. It returns nil if that rootd is too old to tell.
func (e *env) strandedWithout(ctx context.Context, endpoints []netip.AddrPort) (*admin.Stranded, error) {
	s, err := e.rootd().Stranded(ctx, endpoints)
	if errors.Is(err, admin.ErrNotFound) {
		return nil, nil
	}
	return s, err
}

// strandedByDelta is strandedWithout for the endpoints that the next planet drops. It returns nil if there are none.
func (e *env) strandedByDelta(ctx context.Context, next *admin.NextPlanet) (*admin.Stranded, error) {
	if len(next.Removed) == 0 {
		return nil, nil
	}
	return e.strandedWithout(ctx, next.Removed)
}

// withoutText returns the condition for [env.printStranded] under which some endpoints do not answer.
func withoutText(dropped []netip.AddrPort) string {
	if len(dropped) == 0 {
		return "at present"
	}
	texts := make([]string, len(dropped))
	for i, endpoint := range dropped {
		if texts[i] = endpoint.String(); endpoint.Port() == 0 {
			texts[i] = endpoint.Addr().String()
		}
	}
	return "without " + strings.Join(texts, " and ")
}

// parseDropped reads addresses and endpoints. An address stands for all its ports, and gets the port 0.
func parseDropped(texts []string) (all []netip.AddrPort, err error) {
	for _, text := range texts {
		if address, err := netip.ParseAddr(strings.Trim(text, " []")); err == nil {
			all = append(all, netip.AddrPortFrom(address, 0))
			continue
		}
		endpoint, err := input.AddrPort(text, defaultPort)
		if err != nil {
			return nil, usageError("--without: %v", err)
		}
		all = append(all, endpoint)
	}
	return all, nil
}
