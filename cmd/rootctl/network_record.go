package main

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
)

func newNetworkRecord(e *env) *cobra.Command {
	return group("record", "Add DNS records to the names of a network",
		"Devices and services get DNS names automatically. Records add more names. They are lines of a zone file, with names relative to the domain of the network.",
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
			_, n, err := e.changeServices(cmd.Context(), args[0], func(n *admin.Network, c *admin.Change) error {
				if there = slices.Contains(n.Records, line); !there {
					c.Records = append(slices.Clone(n.Records), line)
					c.Mark(&c.Records)
				}
				return nil
			})
			if err != nil {
				return err
			}
			return e.print(n.Records, nil, func() {
				if there {
					e.printf("the record already exists\n")
					return
				}
				if name, data, ok := strings.Cut(line, " "); ok && name != "@" && !strings.HasSuffix(name, ".") && n.DNS.Domain != "" {
					line = name + "." + n.DNS.Domain + " " + data // the full name that devices use
				}
				e.printf("added %s\n", line)
				e.noteNames(n)
			})
		},
	}
}

// recordOf joins the words of a record, with one space between them. Texts in quotes stay as they are.
func recordOf(words []string) string {
	line := strings.Join(words, " ")
	if strings.Contains(line, `"`) {
		return strings.TrimSpace(strings.ReplaceAll(line, "\t", " "))
	}
	return strings.Join(strings.Fields(line), " ")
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
					if has := strings.Fields(line); len(has) >= len(words) && slices.EqualFunc(has[:len(words)], words, strings.EqualFold) {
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
