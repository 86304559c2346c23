package names

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/miekg/dns"
	"golang.org/x/net/idna"
	"golang.org/x/text/unicode/norm"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

// Devices can have any display name. These rules convert it to a DNS name:
//
//  1. Letters and digits stay, in lower case. Apostrophes are removed. Other characters become one hyphen, or are removed at the ends.
//     "Anna's Laptop" is annas-laptop, "PRINTER_2" is printer-2, "🚀 nas" is nas.
//  2. Letters that are not ASCII are written as browsers send them: "büro" is xn--bro-hoa.
//  3. Dots separate labels: "printer.office" is printer.office.home.zt. The network's domain is removed from the end. So are .local, .lan
//     and .localdomain, which systems append to their names.
//  4. A label is cut after 63 characters. A name with more than 120 characters loses its last labels.
//  5. If several authorized devices have the same name, the oldest one gets it. So a new device cannot take over a name.
//  6. An authorized device is also found by its ZeroTier address, as 8a1b2c3d4e or zt-8a1b2c3d4e, and no other device gets that name. It is
//     the device's only name if its display name is empty after conversion, or is taken.
//  7. The order of precedence is: the operator's records, services, ZeroTier addresses, names of devices.
//
// Rules 1, 2 and 4 also apply to names in queries. So a device is found by its display name, however a program encodes it.

const (
	maxLabel = 63
	maxName  = 120 // with a domain of 127 bytes, it is still a DNS name
)

// ownSuffixes are what systems append to the names of machines.
var ownSuffixes = []string{"local", "lan", "localdomain"}

// hostName converts a display name to a DNS name, relative to the domain of its network; "": none.
func hostName(s, domain string) string {
	if !strings.Contains(s, ".") {
		return label(s)
	}
	s = strings.TrimRight(strings.TrimSpace(s), ".")
	if rest, ok := cutSuffixFold(s, "."+domain); ok {
		s = rest
	}
	for _, own := range ownSuffixes {
		if rest, ok := cutSuffixFold(s, "."+own); ok {
			s = rest
			break
		}
	}
	var b strings.Builder
	for part := range strings.SplitSeq(s, ".") {
		l := label(part)
		if l == "" {
			continue
		}
		if b.Len() > 0 {
			if b.Len()+1+len(l) > maxName {
				break
			}
			b.WriteByte('.')
		}
		b.WriteString(l)
	}
	return b.String()
}

func cutSuffixFold(s, suffix string) (string, bool) {
	if i := len(s) - len(suffix); i > 0 && strings.EqualFold(s[i:], suffix) {
		return s[:i], true
	}
	return s, false
}

// label converts s to a DNS label; "": none. A valid label stays unchanged.
func label(s string) string {
	if isLabel(s) {
		return s
	}
	if len(s) > 4 && strings.EqualFold(s[:4], "xn--") {
		if u, err := idna.Punycode.ToUnicode(strings.ToLower(s)); err == nil {
			s = u
		}
	}
	letters := make([]rune, 0, maxLabel)
	gap := false
	for _, r := range norm.NFKC.String(strings.ToLower(head(s))) {
		switch {
		case r == '\'', r == '’', r == 'ʼ', r == '`', r == '´':
			continue
		case unicode.IsLetter(r), unicode.IsDigit(r), len(letters) > 0 && !gap && unicode.In(r, unicode.Mn, unicode.Mc):
		default:
			gap = true
			continue
		}
		if gap && len(letters) > 0 {
			letters = append(letters, '-')
		}
		letters, gap = append(letters, r), false
	}
	for n := min(len(letters), maxLabel); n > 0; {
		if letters[n-1] == '-' {
			n--
			continue
		}
		l := toASCII(string(letters[:n]))
		if len(l) <= maxLabel {
			return l
		}
		n -= len(l) - maxLabel // each letter takes one character or more
	}
	return ""
}

// head truncates a text that is far too long for a label.
func head(s string) string {
	const enough = 4 * maxLabel * utf8.UTFMax
	if len(s) <= enough {
		return s
	}
	return strings.ToValidUTF8(s[:enough], "")
}

// lookup converts names as browsers do before a query.
var lookup = idna.New(idna.MapForLookup(), idna.Transitional(false))

// toASCII converts letters, digits and hyphens to ASCII. If IDNA rejects the text, its non-ASCII letters are dropped.
func toASCII(s string) string {
	l, err := lookup.ToASCII(s)
	if err == nil && !strings.Contains(l, ".") {
		return l
	}
	return label(strings.Map(func(r rune) rune {
		if r >= utf8.RuneSelf {
			return '-'
		}
		return r
	}, s))
}

// isLabel reports whether s is already a valid label. That is true for most names and queries.
func isLabel(s string) bool {
	if s == "" || len(s) > maxLabel || s[0] == '-' || s[len(s)-1] == '-' {
		return false
	}
	for i := range len(s) {
		switch c := s[i]; {
		case 'a' <= c && c <= 'z' || '0' <= c && c <= '9':
		case c == '-' && s[i-1] != '-':
		default:
			return false
		}
	}
	return true
}

// addressOf returns the device that a label names by its ZeroTier address.
func addressOf(l string) (vl1.Address, bool) {
	l = strings.TrimPrefix(l, "zt-")
	if len(l) != 2*vl1.AddressLen {
		return 0, false
	}
	a, err := vl1.ParseAddress(l)
	return a, err == nil
}

// Domain returns the DNS domain of a network, without a final dot. It is the configured domain, or else the network's name under zt.
func Domain(n *network.Network) string {
	if d := domainName(n.DNSDomain); d != "" {
		return d
	}
	if l := hostName(n.Name, "zt"); l != "" {
		return l + ".zt"
	}
	return n.ID.String() + ".zt"
}

// domainName returns a domain as devices send it in queries, or "" if it is invalid.
func domainName(s string) string {
	s = strings.ToLower(strings.Trim(strings.TrimSpace(s), "."))
	if s == "" {
		return ""
	}
	if ascii, err := lookup.ToASCII(s); err == nil {
		s = ascii
	}
	for _, c := range []byte(s) {
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' && c != '_' && c != '.' {
			return ""
		}
	}
	if _, ok := dns.IsDomainName(s); !ok || strings.Contains(s, "..") {
		return ""
	}
	return s
}
