package records

import (
	"slices"

	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
)

// SecondCluster is the trust in the other cluster. It follows that cluster's reports, and a partner that was removed never comes back.
var SecondCluster = declareSingle(Bookkeeping, Collection[Trust]{Name: cluster.PartnerDocument, Noun: "second cluster", Level: asDocuments})

// Trust has the partner of this cluster, and the former ones.
type Trust struct {
	Partner *Partner      `json:"partner,omitempty"`
	Removed []vl1.Address `json:"removed,omitempty"` // their vouchers count no more
}

// HasRemoved reports whether a root is a former partner.
func (t *Trust) HasRemoved(root vl1.Identity) bool { return slices.Contains(t.Removed, root.Address) }

// Partner is the second cluster.
type Partner struct {
	Root       vl1.Identity      `json:"root"`
	Name       string            `json:"name"`
	Epoch      string            `json:"epoch,omitempty"`      // "": it was never heard
	Members    map[string]string `json:"members"`              // addresses by name
	Others     map[string]string `json:"others,omitempty"`     // in the other address family, by address
	Recipients []string          `json:"recipients,omitempty"` // of its backups
	Voucher    []byte            `json:"voucher,omitempty"`    // its signature for this root
	Token      string            `json:"token,omitempty"`      // ID of its token with which this cluster was founded
}

// Outdates reports whether the partner was restored since an epoch. Members of that epoch must not touch its backups.
func (p *Partner) Outdates(epoch string) bool {
	known, _ := pki.ParseEpoch(p.Epoch) // the first, if it was never heard
	theirs, err := pki.ParseEpoch(epoch)
	return err != nil || known.Compare(theirs) > 0
}
