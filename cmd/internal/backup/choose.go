package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
)

// Ambiguous is the error for a copy with several histories, of which none has replaced all others.
type Ambiguous struct {
	Where     string
	Histories []admin.BackupHistory
}

func (a *Ambiguous) Error() string {
	return fmt.Sprintf("%s has %d histories of this cluster, and it is not known which is the real one", a.Where, len(a.Histories))
}

// Hint returns what the operator can do.
func (a *Ambiguous) Hint() string {
	var flags []string
	for _, h := range a.Histories {
		if !h.Ended {
			flags = append(flags, "--history "+h.Name)
		}
	}
	return "choose one: " + cmp.Or(strings.Join(flags, " or "), "--history NAME")
}

// ErrOtherCluster is wrapped if a copy has only backups of other clusters than the one in the request.
var ErrOtherCluster = errors.New("the backups belong to another cluster")

// catalog lists what the copy holds of the cluster.
func (q *Request) catalog(ctx context.Context) (*catalog, error) {
	all, unread, err := agent.Archives(ctx, q.Archives)
	if err != nil {
		return nil, err
	}
	if all, err = q.oneCluster(ctx, all, unread); err != nil {
		return nil, err
	}
	c, err := survey(ctx, q.Place, all[0].Cluster, all, newSorter(q.Archives))
	if err == nil && len(c.unread) == len(all) {
		return nil, fmt.Errorf("%s has no good full backup: %s: %w", q.Archives, c.unread[0].Name, c.unread[0].err)
	}
	return c, err
}

// oneCluster returns the archives of the cluster that the request means. unread are the errors of files that may be archives, too.
func (q *Request) oneCluster(ctx context.Context, all []agent.Backup, unread []error) ([]agent.Backup, error) {
	refuse := func(kind error, why, fix string) ([]agent.Backup, error) {
		return nil, &datadir.Error{Path: q.Archives.String(), Err: kind, Why: why, Fix: fix}
	}
	foreign := func(a agent.Backup) bool { return !strings.HasPrefix(q.Own, a.Cluster) }
	chosen := slices.Clone(all)
	if q.Cluster != "" {
		chosen = q.ofCluster(ctx, chosen)
	} else if own := slices.DeleteFunc(slices.Clone(all), foreign); len(own) > 0 {
		chosen = own
	}
	const listHint = "rootctl backup list shows the full backups in a store"
	none := strings.TrimSuffix("has no backup of the cluster "+q.Cluster, " of the cluster ")
	switch {
	case len(chosen) > 0:
	case len(unread) > 0:
		return refuse(nil, fmt.Sprintf("%s that can be read: %v", none, unread[0]), listHint)
	case len(all) > 0:
		return refuse(ErrOtherCluster, fmt.Sprintf("%s, but of cluster %s", none, all[0].Cluster), listHint)
	default:
		return refuse(nil, none, listHint)
	}
	first := chosen[0]
	if i := slices.IndexFunc(chosen, func(a agent.Backup) bool { return a.Cluster != first.Cluster }); i >= 0 {
		why := fmt.Sprintf("has backups of several clusters: %s, %s", first.Name, chosen[i].Name)
		return refuse(nil, why, "choose one, such as --cluster "+first.Cluster)
	}
	return chosen, nil
}

// ofCluster returns the archives of the cluster with the ID or the name in the request.
func (q *Request) ofCluster(ctx context.Context, all []agent.Backup) []agent.Backup {
	matches := map[string]bool{}
	for _, a := range all {
		label := strings.Replace(a.Name, "-h"+HistoryInName(a.Name)+"-"+a.Cluster, "-"+a.Cluster, 1)
		if strings.HasPrefix(q.Cluster, a.Cluster) || strings.HasPrefix(label, q.Cluster+"-"+a.Cluster) {
			matches[a.Cluster] = true
		}
	}
	if len(matches) == 0 { // the name of a sealed archive does not have that of its cluster
		for _, a := range all {
			if _, asked := matches[a.Cluster]; !asked && isSealedName(a.Name) {
				m, err := agent.ReadMeta(ctx, q.Archives, a.Name)
				matches[a.Cluster] = err == nil && m.Cluster.Name == q.Cluster
			}
		}
	}
	return slices.DeleteFunc(all, func(a agent.Backup) bool { return !matches[a.Cluster] })
}

// candidates returns the archives with which a restore may begin, the newest first. One that was saved by hand may lack the secrets, so it
// counts only if it adds something to a history that its cluster has checked.
func (h *history) candidates() []agent.Backup {
	all := slices.Clone(h.archives)
	for _, a := range h.saved {
		if !h.headListed || len(h.archives) == 0 || a.Index < h.archives[len(h.archives)-1].Index {
			all = append(all, a)
		}
	}
	sortByIndex(all)
	return all
}

// parentOf returns the history that another one continues, or nil. Without a head, that is the one of the epoch before.
func (c *catalog) parentOf(h *history) (parent *history) {
	for _, other := range c.histories {
		switch {
		case h.head != nil && h.head.Parent != "":
			if other.name == h.head.Parent {
				return other
			}
		case compareEpochs(other, h) < 0 && (parent == nil || compareEpochs(other, parent) > 0):
			parent = other
		}
	}
	return parent
}

func compareEpochs(a, b *history) int {
	x, _ := pki.ParseEpoch(a.epoch) // an unknown one counts as the first
	y, _ := pki.ParseEpoch(b.epoch)
	return x.Compare(y)
}

// neverBegan reports whether the writer of a history ended before its first archive, so that there is nothing to restore.
func (h *history) neverBegan() bool {
	return len(h.candidates()) == 0 && h.head != nil && h.head.Index == 0
}

// choice is a history with its latest moment, if that was loaded to compare it.
type choice struct {
	*history
	moment *Moment
	err    error
	all    []admin.BackupHistory // nil: it is the only one
}

// choose returns the history that the request names, or else the one that has replaced all others.
func (q *Request) choose(ctx context.Context, c *catalog) (*choice, error) {
	if len(c.histories) == 1 && (q.History == "" || q.History == c.histories[0].name) {
		return &choice{history: c.histories[0]}, nil
	}
	all, err := q.loadAll(ctx, c)
	if err != nil {
		return nil, err
	}
	described := describeAll(all)
	var live []*choice
	for i, one := range all {
		if one.name == q.History || q.History == "" && !described[i].Ended {
			live = append(live, one)
		}
	}
	switch {
	case len(live) == 1:
		live[0].all = described
		return live[0], nil
	case q.History != "":
		why := fmt.Sprintf("has no history %q of this cluster", q.History)
		return nil, &datadir.Error{Path: q.Archives.String(), Why: why, Fix: "rootctl backup list shows the histories"}
	}
	return nil, &Ambiguous{q.Archives.String(), described}
}

// Histories describes all histories of the cluster in a copy. It loads the latest moment of each.
func Histories(ctx context.Context, q Request) ([]admin.BackupHistory, error) {
	c, err := q.catalog(ctx)
	if err != nil {
		return nil, err
	}
	all, err := q.loadAll(ctx, c)
	if err != nil {
		return nil, err
	}
	return describeAll(all), nil
}

// loadAll loads the latest moment of each history, and reads the heads. The latest history comes first.
func (q *Request) loadAll(ctx context.Context, c *catalog) (all []*choice, err error) {
	latest := *q
	latest.At = time.Time{}
	var roots []*vl1.SecretIdentity
	for _, h := range c.histories {
		m, err := latest.fromHistory(ctx, c, h)
		all = append(all, &choice{history: h, moment: m, err: err})
		if m != nil && m.hasIdentity() {
			roots = append(roots, m.Secrets.Identity)
		}
	}
	if !slices.ContainsFunc(all, func(one *choice) bool { return one.moment != nil }) {
		i := max(0, slices.IndexFunc(all, func(one *choice) bool { return len(one.candidates()) > 0 }))
		return nil, all[i].err // such as a wrong key
	}
	oneRoot := len(roots) > 0 && !slices.ContainsFunc(roots, func(r *vl1.SecretIdentity) bool { return r.Identity != roots[0].Identity })
	for _, one := range all {
		switch {
		case !oneRoot:
			one.head = nil // another root cannot declare the end of this one's history
		case one.head == nil:
			if err := one.readHead(ctx, q.Changes, records.NewKey(roots[0])); err != nil {
				return nil, err
			}
		}
	}
	slices.SortStableFunc(all, func(a, b *choice) int { return b.describe().LastChange.Compare(a.describe().LastChange) })
	return all, ctx.Err()
}

// describeAll marks all histories as ended that one of them has replaced, and lists what differs.
func describeAll(all []*choice) []admin.BackupHistory {
	begun := slices.DeleteFunc(slices.Clone(all), func(one *choice) bool { return one.neverBegan() })
	described := make([]admin.BackupHistory, len(all))
	for i, one := range all {
		d := one.describe()
		d.Ended = one.neverBegan() || slices.ContainsFunc(begun, func(other *choice) bool { return other != one && other.replaces(one.history) })
		if one.err != nil {
			d.Problem = strings.ReplaceAll(one.err.Error(), "\n", "; ")
		}
		if one.moment != nil {
			d.Machine = cmp.Or(d.Machine, one.moment.Meta.Member)
			if one.moment.Changes > 0 {
				d.LastChange = time.UnixMilli(one.moment.State().Time).UTC()
			}
			if other := slices.IndexFunc(all, func(o *choice) bool { return o != one && o.moment != nil }); other >= 0 {
				d.Differs = differences(one.moment.State(), all[other].moment.State(), all[other].name)
			}
		}
		described[i] = d
	}
	return described
}

// differences returns what a state has, and that of another history lacks.
func differences(s, other *fsm.State, otherName string) (all []string) {
	for n := range s.Networks.Networks() {
		if _, exists := other.Networks.Network(n.ID); !exists {
			all = append(all, fmt.Sprintf("has network %s", cmp.Or(n.Name, n.ID.String())))
		}
	}
	for _, opening := range slices.Concat(snapshot.NetworkOpenings(other.Networks, s.Networks), snapshot.AccessOpenings(&other.Access, &s.Access)) {
		all = append(all, strings.Replace(opening, "back in network", "authorizes in network", 1))
	}
	for _, setting := range (&snapshot.Diff{Old: other, New: s}).Settings() {
		all = append(all, fmt.Sprintf("has %s = %s", setting.Key, cmp.Or(setting.New, "its default")))
	}
	for i := range all {
		all[i] = fmt.Sprintf("unlike %s, %s", otherName, all[i])
	}
	return all
}
