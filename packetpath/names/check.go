package names

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
)

// CheckRecords refuses the first record that would not be answered as its author meant it. Lines that are stored already pass, so that
// they never block another change.
func CheckRecords(domain string, lines, stored []string) error {
	origin, known := dns.Fqdn(domain), zoneLines{}
	var added []zoneLine
	for _, line := range lines {
		rr, err := ParseRecord(domain, line)
		switch isStored := slices.Contains(stored, line); {
		case isStored && err == nil:
			known.add(zoneLine{line, rr})
		case isStored:
		case err != nil:
			return err
		default:
			added = append(added, zoneLine{line, rr})
		}
	}
	for _, r := range added {
		if err := checkSpelling(origin, r.text); err != nil {
			return fmt.Errorf("record %q: %w", r.text, err)
		}
		if err := known.checkFits(r); err != nil {
			return err
		}
		known.add(r)
	}
	return nil
}

// zoneLine is a record with the line that it was read from.
type zoneLine struct {
	text string
	dns.RR
}

// zoneLines are records by their names.
type zoneLines map[string][]zoneLine

func (z zoneLines) add(r zoneLine) { z[r.Header().Name] = append(z[r.Header().Name], r) }

func isAlias(r zoneLine) bool { return r.Header().Rrtype == dns.TypeCNAME }

// checkFits refuses a record that repeats another, hides it, is hidden by it, or closes a loop of aliases.
func (z zoneLines) checkFits(r zoneLine) error {
	name := r.Header().Name
	for _, other := range z[name] {
		switch {
		case dns.IsDuplicate(r.RR, other.RR):
			return fmt.Errorf("record %q already exists: %q", r.text, other.text)
		case isAlias(r) || isAlias(other):
			return fmt.Errorf("record %q: a name with an alias (CNAME) can have no other record; remove %q first", r.text, other.text)
		}
	}
	for next, length := r, 1; isAlias(next); length++ {
		to := *target(next.RR)
		if to == name {
			return fmt.Errorf("record %q: the alias leads back to itself", r.text)
		}
		if length == maxChain {
			return fmt.Errorf("record %q: more than %d aliases follow each other", r.text, maxChain-1)
		}
		i := slices.IndexFunc(z[to], isAlias)
		if i < 0 {
			break
		}
		next = z[to][i]
	}
	return nil
}

// checkSpelling refuses a valid line that says something else than it seems to.
func checkSpelling(origin, line string) error {
	line = strings.TrimSpace(line)
	rr, relative, err := readLine(origin, line)
	if err != nil {
		return err
	}
	domain := strings.TrimSuffix(origin, ".")
	_, belowAddress, reverse := reversed(rr.Header().Name)
	ownerIP, _ := netip.ParseAddr(relative.owner)
	targetIP, _ := netip.ParseAddr(strings.TrimSuffix(strings.TrimSuffix(*target(rr), origin), "."))
	switch {
	case reverse && belowAddress:
		return errors.New("the name is not the reverse name of an address, such as 7.0.0.10.in-addr.arpa")
	case ownerIP.IsValid() && rr.Header().Rrtype == dns.TypePTR:
		return fmt.Errorf("write the address as a reverse name: %s", reverseName(netip.PrefixFrom(ownerIP, ownerIP.BitLen())))
	case targetIP.IsValid():
		return fmt.Errorf("%s is an address, but this type leads to a name; an A record leads to an address", targetIP)
	case isTopLevel(lastLabel(relative.owner)):
		return fmt.Errorf("%s is not in the domain %s; for a name below it, write %[1]s.%[2]s", relative.owner, domain)
	case isTopLevel(lastLabel(relative.target)) || isCountry(lastLabel(relative.target)):
		return fmt.Errorf("write %q with a final dot for a name outside the network, or else %s.%s",
			relative.target+".", relative.target, domain)
	}
	return checkText(line)
}

// lastLabel returns the last label of a name that has several.
func lastLabel(name string) string {
	_, label, _ := strings.CutLast(name, ".")
	return label
}

// isTopLevel reports whether a label is nearly always the end of a whole name. The full list of top-level domains would not do: it has
// office, dev and many other words that people use inside their networks.
func isTopLevel(label string) bool {
	return slices.Contains([]string{"com", "net", "org", "edu", "gov", "info", "arpa", "internal", "lan", "local", "zt"}, label)
}

func isCountry(label string) bool {
	return len(label) == 2 && strings.Trim(label, "abcdefghijklmnopqrstuvwxyz") == ""
}

// checkText refuses quotes that would become part of a text, and a semicolon that would cut it off.
func checkText(line string) error {
	text := ""
	if m := textRecord.FindStringSubmatch(line); m != nil {
		text = m[2]
	}
	if strings.IndexAny(text, "'“”„‘’«") == 0 {
		return errors.New(`put the text in plain double quotes (")`)
	}
	line = quoteText(line)
	at := commentAt(line)
	partlyQuoted := text != "" && !strings.HasPrefix(text, `"`)
	if at > 0 && (partlyQuoted || !strings.ContainsRune(" \t", rune(line[at-1]))) {
		return fmt.Errorf("%q would be a comment: put the whole text in quotes, or a space before a comment", line[at:])
	}
	return nil
}

// commentAt returns the index of the semicolon that begins a comment, or -1.
func commentAt(line string) int {
	quoted := false
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case c == ';' && !quoted:
			return i
		}
	}
	return -1
}

// recordWarnings names the new records that lead to no name, and the old ones that a new domain changes.
func recordWarnings(before, after *network.Set, id vl2.NetworkID) (warnings []string) {
	old, existed := before.Network(id)
	n, ok := served(after, id)
	if !ok || !existed {
		return nil
	}
	was, is := Domain(old.Network), Domain(n)
	var added []zoneLine
	for _, line := range n.Records {
		if slices.Contains(old.Records, line) {
			if was != is && spellsOut(was, line) && !spellsOut(is, line) {
				warnings = append(warnings, fmt.Sprintf("record %q names the old domain %s: write it again for %s", line, was, is))
			}
		} else if rr, err := ParseRecord(is, line); err == nil && len(*target(rr)) > len(".") {
			added = append(added, zoneLine{line, rr})
		}
	}
	return append(warnings, danglingRecords(after, n, added)...)
}

// spellsOut reports whether a line has a whole name in a domain.
func spellsOut(domain, line string) bool {
	rr, _ := readZoneLine(".", quoteText(strings.TrimSpace(line)))
	inDomain := func(name string) bool { return name != "" && dns.IsSubDomain(domain+".", canonical(name)) }
	return rr != nil && (inDomain(rr.Header().Name) || inDomain(*target(rr)))
}

// danglingRecords returns a warning for each record whose target the network's server cannot answer for. That may be meant: the device
// may come later.
func danglingRecords(set *network.Set, n *network.Network, records []zoneLine) (warnings []string) {
	if len(records) == 0 {
		return nil
	}
	z, ix := snapshotOf(set, n)
	for _, r := range records {
		to := *target(r.RR)
		switch f := z.find(set, ix, to, dns.TypeA); {
		case f.zone == "" && isAlias(r) && ix.upstreamOf(to) == nil:
			warnings = append(warnings, fmt.Sprintf("record %q leads out of the network, so many programs find no address "+
				"until the DNS service has a resolver", r.text))
		case f.zone == ix.domain && !f.exists && !ix.isShared(to, f.zone):
			warnings = append(warnings, fmt.Sprintf("record %q leads to %s, which does not exist; "+
				"a name outside the network needs a final dot", r.text, strings.TrimSuffix(to, ".")))
		}
	}
	return warnings
}
