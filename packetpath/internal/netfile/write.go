package netfile

import (
	"fmt"
	"iter"
	"strings"
	"unicode"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// Format returns the file of a network. It has nothing that changes by itself, such as a time, so it suits version control. The ID of a
// network of root lacks the root's address, so the file fits any cluster. Devices that wait for authorization are left out.
// tables come from [Table.Format].
func Format(n *admin.Network, devices iter.Seq[*admin.Device], root vl1.Address, tables ...string) string {
	n = AsWritten(n)
	var b strings.Builder
	b.WriteString("# A network of rootd. To make the cluster match this file: rootctl network apply FILE\n")
	if id := n.ID.String(); n.ID.Controller() == root {
		fmt.Fprintf(&b, "%s = %q # follows the address of the root\n", keyID, id[len(id)-shortIDDigits:])
	} else {
		fmt.Fprintf(&b, "%s = %q\n", keyID, id)
	}
	writeKeys(&b, networkKeys, n, defaults())
	b.WriteString(strings.Join(tables, ""))
	for i := range n.Services {
		fmt.Fprintf(&b, "\n[%s.%s]\n", keyServices, n.Services[i].Name)
		writeKeys(&b, serviceKeys, &n.Services[i], new(admin.NetworkService))
	}
	plain := &device{in: n}
	for d := range devices {
		if !d.Waiting {
			fmt.Fprintf(&b, "\n[%s.%s]\n", keyDevices, d.Address)
			writeKeys(&b, deviceKeys, &device{*d, n}, plain)
		}
	}
	return b.String()
}

func writeKeys[T any](b *strings.Builder, keys []key[T], t, plain *T) {
	for _, k := range keys {
		if k.replaced != nil && k.replaced(t) {
			continue
		}
		if v := k.get(t); k.written != nil && k.written(t) || !equal(v, k.get(plain)) {
			fmt.Fprintf(b, "%s = %s\n", k.name, literal(v))
		}
	}
}

// shortList is the longest list, in bytes, that stands in one line. Longer ones have a line for each item, which suits diff.
const shortList = 72

// literal returns a value in TOML. The library's encoder has neither strings nor lists of several lines.
func literal(v any) string {
	switch v := v.(type) {
	case string:
		return quote(v)
	case []string:
		items := make([]string, len(v))
		for i := range v {
			items[i] = quote(v[i])
		}
		return listLiteral(items)
	}
	return fmt.Sprint(v)
}

func listLiteral(items []string) string {
	if line := strings.Join(items, ", "); len(line) <= shortList {
		return "[" + line + "]"
	}
	return "[\n  " + strings.Join(items, ",\n  ") + ",\n]"
}

// quote chooses the kind of string that needs no escapes, if there is one.
func quote(s string) string {
	visible := !strings.ContainsFunc(s, needsEscape)
	switch multiline := strings.HasSuffix(s, "\n"); {
	case multiline && visible && !strings.Contains(s, "'''"):
		return "'''\n" + s + "'''"
	case multiline:
		return `"""` + "\n" + escape(s) + `"""`
	case visible && strings.ContainsAny(s, `"\`) && !strings.ContainsAny(s, "'\n"):
		return "'" + s + "'"
	}
	return `"` + strings.ReplaceAll(escape(s), "\n", `\n`) + `"`
}

// needsEscape is true for characters that TOML forbids, that editors hide, or that are dropped when a file is read.
func needsEscape(r rune) bool {
	return r != '\n' && r != '\t' && unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp)
}

func escape(s string) string {
	var b strings.Builder
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b.WriteByte('\\')
			b.WriteRune(r)
		case !needsEscape(r):
			b.WriteRune(r)
		case r > 0xffff:
			fmt.Fprintf(&b, `\U%08X`, r)
		default:
			fmt.Fprintf(&b, `\u%04X`, r)
		}
	}
	return b.String()
}
