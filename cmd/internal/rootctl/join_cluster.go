package rootctl

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/partner"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// findJoin is [datadir.FindJoin], and also finds the second cluster that the token has founded here.
func (e *env) findJoin(token *join.Token) (*datadir.JoinFound, error) {
	d, err := datadir.Read(e.dataDir)
	if err != nil || !token.SecondCluster {
		return datadir.FindJoin(e.dataDir, token.CA)
	}
	if documents, _ := d.FirstDocuments(); partner.FoundedWith(documents, token.ID) {
		return &datadir.JoinFound{Dir: d}, nil
	}
	return nil, &userError{
		what: e.dataDir + " belongs to server " + d.Meta.Name + " of cluster " + d.Meta.ClusterLabel(),
		hint: "use another machine; or, for both clusters on this one, add --instance NAME",
	}
}

// foundCluster writes the first member of a second cluster.
func (e *env) foundCluster(j *datadir.Joining, root *vl1.SecretIdentity, name string, r *join.Options, res *join.Result) (*datadir.Dir, error) {
	return j.Found(datadir.Options{
		Name: r.Name, Cluster: name, Address: r.Address, Identity: root, Planet: res.Offer.Planet, Key: res.PlanetKey, Now: e.now(),
	}, res.Offer.Documents)
}

// partnersWithin is how long two new partners may take until each holds a backup of the other.
const partnersWithin = time.Minute

// awaitPartner waits until the first cluster answers, and has a backup of this one.
func (e *env) awaitPartner(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, partnersWithin)
	defer cancel()
	why := errors.New("it does not answer")
	if wait.Until(ctx, joinPollEvery, func() bool {
		s, err := e.rootd().Status(ctx)
		if err != nil || s.Partner == nil {
			return false
		}
		if !s.Partner.Answers {
			why = errors.New(s.Partner.Wrong[0])
			return false
		}
		why = errors.New("it has no backup of this cluster")
		b, err := e.rootd().BackupStatus(ctx)
		return err == nil && (!b.On || slices.ContainsFunc(b.Copies, func(c admin.BackupCopy) bool { return c.Survives && !c.Archive.IsZero() }))
	}) {
		return nil
	}
	return &userError{what: "this cluster is running, but is not connected with the first", err: why, hint: "open the cluster port (TCP) between them; rootctl second-cluster status shows the result"}
}
