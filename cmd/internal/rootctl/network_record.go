package rootctl

import (
	"context"
	"slices"
	"strings"

	"github.com/miekg/dns"
	"github.com/spf13/cobra"

	dnsnames "github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/transport/admin"
)

func newNetworkRecord(e *env) *cobra.Command {
	return group("record", "Add DNS records to the names of a network",
		"Devices and services get DNS names automatically. Records add more names. They are lines of a zone file, "+
			"with whole names or names relative to the domain of the network. A name outside the network ends with a dot.",
		newRecordAdd(e), newRecordList(e), newRecordRemove(e))
}

func newRecordAdd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "add NETWORK RECORD",
		Args:              wantArgs("NETWORK", "RECORD..."),
		Short:             "Add a DNS record",
		Example:           "  rootctl network record add home nas A 10.0.0.7\n  rootctl network record add home 'www CNAME nas'\n  rootctl network record add home '@ TXT \"hello world\"'",
		ValidArgsFunction: e.completeNetworks(),
		RunE: func(cmd *cobra.Command, args []string) error {
			line, there := recordOf(args[1:]), false
			_, after, err := e.changeServices(cmd.Context(), args[0], func(n *admin.Network, c *admin.Change) error {
				same := func(other string) bool { return other == line || sameRecord(n, other, line, true) }
				if there = slices.ContainsFunc(n.Records, same); !there {
					c.Records = append(slices.Clone(n.Records), line)
					c.Mark(&c.Records)
				}
				return nil
			})
			if err != nil {
				return err
			}
			return e.print(after.Records, nil, func() {
				if there {
					e.printf("the record already exists\n")
					return
				}
				e.printf("added %s\n", wholeRecord(after, line))
				e.noteNames(after)
			})
		},
	}
}

// recordOf joins the words of a record, with one space between them. Texts stay as they are.
func recordOf(words []string) string {
	line := strings.Join(words, " ")
	if strings.Contains(line, `"`) || strings.Contains(strings.ToUpper(line), " TXT ") {
		return strings.TrimSpace(strings.ReplaceAll(line, "\t", " "))
	}
	return strings.Join(strings.Fields(line), " ")
}

// wholeRecord returns a record as devices get it, with whole names.
func wholeRecord(n *admin.Network, line string) string {
	rr, err := dnsnames.ParseRecord(domainOf(n), line)
	if err != nil {
		return line
	}
	h := rr.Header()
	data := strings.TrimPrefix(rr.String(), h.String())
	return strings.TrimSuffix(h.Name, ".") + " " + dns.Type(h.Rrtype).String() + " " + data
}

// sameRecord reports whether two lines are spellings of one record.
func sameRecord(n *admin.Network, a, b string, compareTTL bool) bool {
	first, err1 := dnsnames.ParseRecord(domainOf(n), a)
	second, err2 := dnsnames.ParseRecord(domainOf(n), b)
	return err1 == nil && err2 == nil && dns.IsDuplicate(first, second) && (!compareTTL || first.Header().Ttl == second.Header().Ttl)
}

// selectsRecord reports whether words are a record in any spelling, its name with or without its type, or the start of its line.
func selectsRecord(n *admin.Network, words []string, line string) bool {
	if len(words) == 0 {
		return false
	}
	has := strings.Fields(line)
	if len(has) >= len(words) && slices.EqualFunc(has[:len(words)], words, strings.EqualFold) {
		return true
	}
	if len(words) > 2 {
		return sameRecord(n, line, strings.Join(words, " "), false)
	}
	rr, err1 := dnsnames.ParseRecord(domainOf(n), line)
	named, err2 := dnsnames.ParseRecord(domainOf(n), words[0]+" PTR @") // any name may have this type
	if err1 != nil || err2 != nil || named.Header().Name != rr.Header().Name {
		return false
	}
	return len(words) == 1 || strings.EqualFold(words[1], dns.Type(rr.Header().Rrtype).String())
}

// noteNames prints how to turn on DNS for a network, if it is off.
func (e *env) noteNames(n *admin.Network) {
	if !slices.ContainsFunc(n.Services, func(s admin.NetworkService) bool { return s.DNS }) {
		e.note("network %s has no DNS server yet: rootctl network service add %[1]s dns", nameOf(n))
	}
}

func newRecordList(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "list NETWORK",
		Short:             "List the DNS records that were added, as lines of a zone file",
		Example:           "  rootctl network record list home\n  rootctl network record list home -o json",
		ValidArgsFunction: e.completeNetworks(),
		RunE: e.inNetwork(func(cmd *cobra.Command, n *admin.Network, args []string) error {
			return e.print(n.Records, nil, func() {
				for _, line := range n.Records {
					e.printf("%s\n", line)
				}
				if len(n.Records) == 0 {
					e.note("no records: devices and services get their names automatically")
				}
			})
		}),
	}
}

func newRecordRemove(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "remove NETWORK RECORD",
		Args:              wantArgs("NETWORK", "RECORD..."),
		Short:             "Remove a DNS record, or all records of a name",
		Example:           "  rootctl network record remove home nas A 10.0.0.7\n  rootctl network record remove home nas",
		ValidArgsFunction: e.completeIn(func(_ context.Context, n *admin.Network) []string { return n.Records }),
		RunE: func(cmd *cobra.Command, args []string) error {
			words := strings.Fields(recordOf(args[1:]))
			gone := []string{}
			n, _, err := e.changeServices(cmd.Context(), args[0], func(n *admin.Network, c *admin.Change) error {
				gone, c.Records = []string{}, []string{}
				for _, line := range n.Records {
					if selectsRecord(n, words, line) {
						gone = append(gone, line)
						c.Mark(&c.Records)
					} else {
						c.Records = append(c.Records, line)
					}
				}
				return nil
			})
			return e.print(gone, err, func() {
				for _, line := range gone {
					e.printf("removed %s\n", line)
				}
				if len(gone) == 0 {
					e.note("there is no record %s; rootctl network record list %s shows them", strings.Join(words, " "), nameOf(n))
				}
			})
		},
	}
}
