// Package doctor finds out why a root cannot be reached from this machine, or works badly, and how to fix it.
//
// [Examine] sends a HELLO to every endpoint of a planet, as a client would, and interprets the results (paths.go, nat.go). It checks the
// programs on this machine (machine.go), and what a member reports about itself and its cluster (member.go). It changes nothing: roots do
// not store its identity, and a running client is not affected.
package doctor

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
)

// Options choose what is examined.
type Options struct {
	Planet   *vl1.World          // nil: no endpoints
	Identity *vl1.SecretIdentity // sender of the HELLOs; nil: generate one
	Member   Member              // nil: none
	Machine  Machine
	Ignore   []string // kinds or codes of findings to leave out
}

// Severity is the urgency of a finding.
type Severity string

// The severities, the worst first.
const (
	Problem Severity = "problem" // clients or members are cut off now
	Warning Severity = "warning" // it works, but poorly or not for long
	Note    Severity = "note"    // no action is needed
)

// Kinds lists the kinds of findings. The names are stable, for scripts.
var Kinds = withKindsOfProblems(
	"backup", "client", "client-planet", "clock", "data", "disk", "down", "drained", "endpoint", "firewall", "hairpin", "ipv4", "ipv6",
	"log-gone", "machine", "member", "memory", "mtu", "nat", "offline", "pages", "planet", "planet-key", "port", "port-taken", "proxy",
	"quorum", "rootd", "silent", "target", "udp", "unreachable", "unstarted", "upstream",
)

func withKindsOfProblems(kinds ...string) []string {
	for _, k := range problem.Kinds() {
		kinds = append(kinds, k.DoctorKind())
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}

// Ignorable returns what [Options.Ignore] may have: the kinds of findings, and the codes of problems.
func Ignorable() []string {
	all := slices.Clone(Kinds)
	for _, k := range problem.Kinds() {
		all = append(all, k.Code)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Finding is something to fix.
type Finding struct {
	Kind     string   `json:"kind"` // one of Kinds
	Severity Severity `json:"severity"`
	Text     string   `json:"text"`
	Fix      string   `json:"fix,omitempty"` // "" = the text includes the fix

	// A problem that a member reports also has the following fields.
	Code    string `json:"code,omitempty"`
	Page    string `json:"page,omitempty"`    // of the manual
	Details string `json:"details,omitempty"` // further problems with the same cause, one line each
}

func finding(kind string, severity Severity, text, fix string) Finding {
	return Finding{Kind: kind, Severity: severity, Text: text, Fix: fix}
}

// Endpoint is the result of a HELLO to one endpoint.
type Endpoint struct {
	Root      vl1.Address    `json:"root"`
	Endpoint  netip.AddrPort `json:"endpoint"`
	Answers   bool           `json:"answers"`
	RTTMillis float64        `json:"rtt_ms,omitzero"`
	Member    string         `json:"member,omitempty"`  // "" = unknown
	Version   string         `json:"version,omitempty"` // of the root's software
	Planet    uint64         `json:"planet_timestamp,omitzero"`
	SeenAt    netip.AddrPort `json:"seen_at,omitzero"` // this machine, as the root sees it
	Error     string         `json:"error,omitempty"`
}

// Report is the result of [Examine].
type Report struct {
	Findings  []Finding  `json:"findings"` // the worst first, causes before consequences
	Endpoints []Endpoint `json:"endpoints"`
	Express   string     `json:"express,omitempty"` // the state of relay.express on the member
	// Prediction is the state of relay.prediction_ports on the member.
	Prediction string `json:"prediction,omitempty"`

	Upstream *admin.Upstream `json:"upstream,omitempty"` // as the member reports it: foreign roots get no probes
}

// Worst returns the highest severity, "" without findings.
func (r *Report) Worst() Severity {
	if len(r.Findings) == 0 {
		return ""
	}
	return r.Findings[0].Severity
}

// memberTimeout limits how long a member that hangs delays the report.
const memberTimeout = 10 * time.Second

// ErrNothing is returned if there is nothing to examine.
var ErrNothing = errors.New("there is no rootd here, and no ZeroTier client with a planet of its own")

// Examine runs all checks. It takes three seconds if all is well, and up to ten if endpoints are silent.
func Examine(ctx context.Context, o Options) (*Report, error) {
	r := &Report{Findings: []Finding{}, Endpoints: []Endpoint{}}
	var members *admin.Members
	var consequences []Finding
	var stopped []netip.Addr
	around := lookAround()
	switch {
	case o.Member != nil:
		ctx, cancel := context.WithTimeout(ctx, memberTimeout)
		defer cancel()
		found, status, all := examineMember(ctx, o.Member, r)
		if status != nil {
			members, consequences = all, found
			if o.Machine.DataDir != "" {
				around.rootd = status
				consequences = append(consequences, o.Machine.examineMemory()...)
			}
			break
		}
		if o.Machine.DataDir == "" {
			r.Findings = found
			break
		}
		r.Findings = o.Machine.examineRootd(found)
		stopped = around.machine.All
	case o.Machine.Client != "":
		found, own := o.Machine.examineClient(o.Planet)
		r.Findings = found
		if o.Planet == nil {
			o.Planet = own
		}
	}
	if o.Planet == nil && o.Member == nil && len(r.Findings) == 0 {
		return nil, ErrNothing
	}
	if o.Planet != nil {
		p, err := probeAll(ctx, o.Planet, o.Identity, around)
		if err != nil {
			return nil, err
		}
		p.members, p.stopped = members, stopped
		r.Findings = append(r.Findings, p.judge()...)
		r.Endpoints = p.endpoints()
	}
	if isProxy := func(f Finding) bool { return f.Kind == "proxy" }; slices.ContainsFunc(r.Findings, isProxy) {
		consequences = slices.DeleteFunc(consequences, isProxy) // the member has seen the same proxy
	}
	r.Findings = append(r.Findings, consequences...)
	r.Findings = slices.DeleteFunc(r.Findings, func(f Finding) bool {
		return slices.Contains(o.Ignore, f.Kind) || f.Code != "" && slices.Contains(o.Ignore, f.Code)
	})
	order := []Severity{Problem, Warning, Note}
	slices.SortStableFunc(r.Findings, func(a, b Finding) int { return slices.Index(order, a.Severity) - slices.Index(order, b.Severity) })
	return r, nil
}
