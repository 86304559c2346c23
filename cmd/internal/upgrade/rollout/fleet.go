package rollout

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/BurntSushi/toml"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/safefs"
)

// Fleet is the fleet file: the clusters under one planet, in the order of their upgrade.
type Fleet struct {
	Rollout  Pace      `toml:"rollout"`
	Clusters []Cluster `toml:"cluster"`
}

// Pace holds the timeouts and limits of a rollout. Zero means the default.
type Pace struct {
	Settle   time.Duration `toml:"settle"`   // from a member's return until its metrics are compared; 20s
	Bake     time.Duration `toml:"bake"`     // between two clusters; 10m
	Patience time.Duration `toml:"patience"` // longest wait for a member to come back; 3m
	Drain    time.Duration `toml:"drain"`    // longest wait for a drain that makes no progress; 2m

	MaxLostPeers float64 `toml:"max_lost_peers"` // acceptable loss of active peers, as a share; 0.05
	MaxElections int     `toml:"max_elections"`  // acceptable elections while the leader is upgraded, one fewer for others; 1

	MaxSlower time.Duration `toml:"max_slower"` // acceptable increase of an endpoint's HELLO round trip, beyond twice the former value; 20ms
}

// Cluster is one cluster of a fleet.
type Cluster struct {
	Name  string   `toml:"name"`
	Admin []string `toml:"admin"` // admin sockets or cluster addresses (host:port) of members; the first that answers is used
	Cert  string   `toml:"cert"`  // operator certificate for the addresses; default: that of the command line

	// Commands that upgrade, roll back or restart a member: program and arguments, without a shell. {member}, {cluster} and the
	// member's variables in braces are replaced.
	Upgrade  []string `toml:"upgrade"`
	Rollback []string `toml:"rollback"`
	Restart  []string `toml:"restart"`

	Members []Vars `toml:"member"`
}

// Vars are the variables of a member for the commands. "name" is required.
type Vars map[string]string

// ErrFleet is wrapped by every error about a fleet file.
var ErrFleet = errors.New("inventory file")

// Read reads a fleet file.
func Read(path string) (*Fleet, error) {
	b, err := safefs.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFleet, err)
	}
	text, err := input.Text(b)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w: %s", ErrFleet, path, err, input.Hint)
	}
	f, err := Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

// Parse reads a fleet file and reports all mistakes at once.
func Parse(text string) (*Fleet, error) {
	f := new(Fleet)
	meta, err := toml.Decode(text, f)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFleet, err)
	}
	var wrong []string
	for _, k := range meta.Undecoded() {
		wrong = append(wrong, fmt.Sprintf("there is no key %s", k))
	}
	wrong = append(wrong, f.check()...)
	if len(wrong) > 0 {
		return nil, fmt.Errorf("%w: %s", ErrFleet, strings.Join(wrong, "; "))
	}
	f.Rollout = f.Rollout.WithDefaults()
	return f, nil
}

// WithDefaults replaces zeros.
func (p Pace) WithDefaults() Pace {
	p.Settle = cmp.Or(p.Settle, 20*time.Second)
	p.Bake = cmp.Or(p.Bake, 10*time.Minute)
	p.Patience = cmp.Or(p.Patience, 3*time.Minute)
	p.Drain = cmp.Or(p.Drain, 2*time.Minute)
	p.MaxLostPeers = cmp.Or(p.MaxLostPeers, 0.05)
	p.MaxElections = cmp.Or(p.MaxElections, 1)
	p.MaxSlower = cmp.Or(p.MaxSlower, 20*time.Millisecond)
	return p
}

func (f *Fleet) check() (wrong []string) {
	p := f.Rollout
	if p.Settle < 0 || p.Bake < 0 || p.Patience < 0 || p.Drain < 0 || p.MaxSlower < 0 {
		wrong = append(wrong, "rollout: a duration is negative")
	}
	if p.MaxElections < 0 {
		wrong = append(wrong, "rollout.max_elections: negative")
	}
	if p.MaxLostPeers < 0 || p.MaxLostPeers > 1 {
		wrong = append(wrong, "rollout.max_lost_peers: not between 0 and 1")
	}
	if len(f.Clusters) == 0 {
		wrong = append(wrong, "no [[cluster]]")
	}
	seen := map[string]bool{}
	for i := range f.Clusters {
		c := &f.Clusters[i]
		name := c.Name
		switch {
		case name == "":
			name = fmt.Sprintf("cluster %d", i+1)
			wrong = append(wrong, name+": no name")
		case seen[name]:
			wrong = append(wrong, "cluster "+name+" is listed twice")
		}
		seen[name] = true
		if len(c.Admin) == 0 {
			wrong = append(wrong, name+": no admin")
		}
		members := map[string]bool{}
		for _, m := range c.Members {
			if m["name"] == "" || members[m["name"]] {
				wrong = append(wrong, name+": a server has no name, or is listed twice")
			}
			members[m["name"]] = true
		}
	}
	return wrong
}

// IsAddress reports whether an entry of admin is a cluster address and not a socket.
func IsAddress(admin string) bool {
	host, port, err := net.SplitHostPort(admin)
	return err == nil && host != "" && port != "" && !strings.ContainsRune(admin, '/')
}

// Only returns the clusters to work on: all, or the named one.
func (f *Fleet) Only(name string) ([]Cluster, error) {
	if name == "" {
		return f.Clusters, nil
	}
	i := slices.IndexFunc(f.Clusters, func(c Cluster) bool { return c.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("%w: no cluster is named %s", ErrFleet, name)
	}
	return f.Clusters[i : i+1], nil
}

func (c *Cluster) commandFor(kind string) []string {
	return map[string][]string{Upgrade: c.Upgrade, Rollback: c.Rollback, Restart: c.Restart}[kind]
}

var variable = regexp.MustCompile(`\{[a-z_]+\}`)

// Command returns a command for a member with all placeholders replaced. A missing variable is an error.
func (c *Cluster) Command(template []string, member string) ([]string, error) {
	vars := Vars{"member": member, "cluster": c.Name}
	for _, m := range c.Members {
		if m["name"] == member {
			maps.Copy(vars, m)
		}
	}
	var out, missing []string
	for _, arg := range template {
		out = append(out, variable.ReplaceAllStringFunc(arg, func(v string) string {
			text, ok := vars[v[1:len(v)-1]]
			if !ok {
				missing = append(missing, v)
			}
			return text
		}))
	}
	switch {
	case len(missing) > 0:
		return nil, fmt.Errorf("%w: cluster %s: server %s has no %s", ErrFleet, c.Name, member, strings.Join(missing, ", "))
	case len(out) == 0 || out[0] == "":
		return nil, fmt.Errorf("%w: cluster %s has no command for this", ErrFleet, c.Name)
	}
	return out, nil
}
