package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/vl1"
)

// Partners keeps the trust between this cluster and a second one.
type Partners interface {
	// CheckPartner returns why a root cannot become the partner, or nil. root is nil if it is not known yet.
	CheckPartner(s *fsm.State, root *vl1.Identity) *join.Refusal
	// AdmitPartner proposes the command together with the new partner, and adds its root to the planet. It returns the documents with which
	// the log of the partner begins. It can be repeated.
	AdmitPartner(ctx context.Context, r *join.Request, use *fsm.ClusterJoin) (documents map[string]string, err error)
}

// SetPartners lets a second cluster join. Call it before [Cluster.Run].
func (j *JoinHandler) SetPartners(p Partners) { j.partners = p }

func (j *JoinHandler) mayAddCluster(s *fsm.State, root *vl1.Identity) *join.Refusal {
	switch key := j.dir.SigningKey; {
	case j.partners == nil:
		return &join.Refusal{Code: join.CodeRequest, Why: "this program cannot have a second cluster"}
	case key == nil || s.Planet == nil || !s.Settings.PlanetAuto:
		return &join.Refusal{
			Code: join.CodeRequest, Why: "a second cluster needs a new planet, and this cluster does not sign planets by itself",
			Fix: "with the signing key on the servers: rootctl config set planet_auto on; otherwise see rootctl help second-cluster.md",
		}
	}
	return j.partners.CheckPartner(s, root)
}

func clusterJoin(r *join.Request) *fsm.ClusterJoin {
	return &fsm.ClusterJoin{Token: fsm.TokenID(r.Token), KeyHash: r.KeyHash}
}

// checkCluster returns why a machine cannot found the second cluster, or nil.
func (j *JoinHandler) checkCluster(s *fsm.State, r *join.Request, plan *join.Plan) *join.Refusal {
	if err := s.CheckClusterJoin(clusterJoin(r), j.now().UnixMilli()); err != nil {
		return refusalOf(err)
	}
	if r.Root == nil && !r.DryRun {
		return refusalOf(fsm.ErrTokenPurpose)
	}
	if len(r.Endpoints) == 0 {
		return &join.Refusal{Code: join.CodeEndpoint, Why: "a root needs an endpoint", Fix: "name one: --endpoint"}
	}
	for i := range s.Members {
		m := &s.Members[i]
		if m.Address == r.Address || slices.ContainsFunc(r.Endpoints, func(e netip.AddrPort) bool { return slices.Contains(m.Endpoints, e) }) {
			return &join.Refusal{
				Code: join.CodeEndpoint, Why: fmt.Sprintf("server %s has this address and port", m.Name),
				Fix: "use another machine; or, for both clusters on this one, add --instance NAME",
			}
		}
	}
	if plan.Again && r.Root == nil {
		return nil
	}
	return j.mayAddCluster(s, r.Root)
}

// admitCluster gives a second cluster the planet and its key, but no secret of this cluster.
func (j *JoinHandler) admitCluster(ctx context.Context, r *join.Request) (*join.Offer, error) {
	if refusal := j.mayAddCluster(j.view.State(), r.Root); refusal != nil {
		return nil, refusal
	}
	if err := vl1.NewHasher().Validate(r.Root); err != nil {
		return nil, &join.Refusal{Code: join.CodeRequest, Why: "the identity of the new root is invalid: " + err.Error()}
	}
	documents, err := j.partners.AdmitPartner(ctx, r, clusterJoin(r))
	if _, refused := errors.AsType[*join.Refusal](err); refused {
		return nil, err
	} else if err != nil {
		return nil, &join.Refusal{Code: join.CodeUnavailable, Why: err.Error(), Fix: "run the same command again"}
	}
	s := j.view.State()
	return &join.Offer{
		Cluster: s.Cluster.ID, ClusterName: s.Cluster.Name, Planet: s.Planet.Raw, Documents: documents, UpgradeKeys: j.dir.UpgradeKeys(),
		PlanetKey: join.Hide([]byte(j.dir.SigningKey.SecretString())),
	}, nil
}
