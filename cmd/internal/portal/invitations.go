package portal

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/rootd/rootd/cmd/internal/document"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	// Invitations are spread over documents by their hash, so that each use writes little to the log.
	shards = 16
	// A full document must have room for the counts of its invitations to grow.
	perShard = 64
	maxText  = 64 // bytes of a name or a note
	maxTags  = 4
	maxUses  = 1_000_000

	defaultTTL = 24 * time.Hour
	keptFor    = 7 * 24 * time.Hour // after its end, so that a latecomer learns the cause
)

// invitation is an invitation in the log.
type invitation struct {
	Hash    string      `json:"hash"` // of its code
	Network networkRef  `json:"network"`
	Expires time.Time   `json:"expires"`
	Uses    int         `json:"uses"`
	Used    int         `json:"used"`
	Last    vl1.Address `json:"last"` // the device of the last use; always there, so that a use needs no more room
	Revoked bool        `json:"revoked"`
	Note    string      `json:"note,omitempty"`
	admin.InvitationTerms
}

func hashOf(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:16])
}

func (p *Portal) shardOf(hash string) *document.Of[[]invitation] {
	return p.invitations[max(0, strings.Index("0123456789abcdef", hash[:min(1, len(hash))]))]
}

func (v *invitation) id() string { return v.Hash[:10] }

func (v *invitation) state(now time.Time) string {
	switch {
	case v.Revoked:
		return admin.InvitationRevoked
	case v.Used >= v.Uses:
		return admin.InvitationUsed
	case !now.Before(v.Expires):
		return admin.InvitationExpired
	}
	return admin.InvitationOpen
}

func (v *invitation) describe(now time.Time) admin.Invitation {
	return admin.Invitation{
		ID: v.id(), Network: v.Network.ID, Expires: v.Expires, Uses: v.Uses, Used: v.Used, State: v.state(now), Note: v.Note,
		InvitationTerms: v.InvitationTerms,
	}
}

func isPrintable(text string, most int) bool {
	return len(text) <= most && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) })
}

func checkInvitation(q *admin.InvitationRequest, n *network.Entry) error {
	why := ""
	switch {
	case q.Uses < 0 || q.Uses > maxUses:
		why = fmt.Sprintf("an invitation has 1 to %d uses", maxUses)
	case !isPrintable(q.Name, maxText) || !isPrintable(q.Note, maxText):
		why = fmt.Sprintf("name and note must be one line of at most %d bytes", maxText)
	case len(q.Tags) > maxTags:
		why = fmt.Sprintf("an invitation has at most %d tags", maxTags)
	case n.Public && q.ForSeconds != 0:
		why = "access cannot end: " + network.ErrPublic.Error()
	}
	for i, t := range q.Tags {
		if slices.ContainsFunc(q.Tags[:i], func(other admin.DeviceTag) bool { return other.ID == t.ID }) {
			why = fmt.Sprintf("tag %d is given twice, but it has one value", t.ID)
		}
	}
	if why != "" {
		return admin.Refuse("", why, "")
	}
	return nil
}

// newCode returns a code whose document has room. 130 bits cannot be guessed.
func (p *Portal) newCode(s *fsm.State) (string, error) {
	for range 20 * shards {
		code := strings.ToLower(rand.Text())
		if len(p.withoutEnded(s, slices.Clone(*p.shardOf(hashOf(code)).In(s)))) < perShard {
			return code, nil
		}
	}
	return "", errTooMany
}

var errTooMany = admin.Refuse("", fmt.Sprintf("there are %d open invitations, which is the limit", shards*perShard), "revoke some; one with --uses serves many devices")

// withoutEnded removes the invitations that have ended long ago. If there is no room otherwise, it removes all that have ended.
func (p *Portal) withoutEnded(s *fsm.State, all []invitation) []invitation {
	now := p.now()
	all = slices.DeleteFunc(all, func(v invitation) bool { return !v.Network.existsIn(s) || now.Sub(v.Expires) > keptFor })
	if len(all) >= perShard {
		return slices.DeleteFunc(all, func(v invitation) bool { return v.state(now) != admin.InvitationOpen })
	}
	return all
}

// Invite implements [admin.Invitations].
func (p *Portal) Invite(ctx context.Context, q *admin.InvitationRequest) (*admin.NewInvitation, error) {
	ref, n, err := refTo(p.state(), q.Network)
	if err == nil {
		err = checkInvitation(q, n)
	}
	if err != nil {
		return nil, err
	}
	code, err := p.newCode(p.state())
	if err != nil {
		return nil, err
	}
	links, err := p.links("/i/" + code)
	if err == nil {
		err = p.state().CheckCommand(&fsm.SetDocument{})
	}
	if err != nil {
		return nil, refusal(err)
	}
	v := invitation{
		Hash: hashOf(code), Network: ref, Expires: p.now().Add(cmp.Or(seconds(q.TTLSeconds), defaultTTL)).Round(time.Second),
		Uses: max(q.Uses, 1), Note: q.Note, InvitationTerms: q.InvitationTerms,
	}
	if q.DryRun {
		plan := &admin.NewInvitation{Invitation: v.describe(p.now())}
		if plan.ID = ""; getsNames(n) {
			plan.Notes = []string{"the network gets the service dns, so that devices have names"}
		}
		return plan, nil
	}
	made := &admin.NewInvitation{
		Invitation: v.describe(p.now()), Shell: links[0].ShellLine(), PowerShell: links[0].PowerShellLine(), Link: links[0].URL, Notes: p.addNames(ctx, n),
	}
	if links[0].Pin != "" {
		made.LinkIPv6 = links[0].IPv6URL()
		made.Notes = append(made.Notes, missingFamily(p.ownServer(), p.otherServers())...)
		made.Notes = append(made.Notes, "browsers warn of the link until the cluster has a domain name: rootctl pages set NAME")
	}
	admin.Expect(ctx, made)
	if attempt := admin.AttemptOf(ctx); attempt != nil {
		attempt.What += " (invitation " + v.id() + ")"
	}
	return made, p.shardOf(v.Hash).Edit(ctx, "invite", func(s *fsm.State, all *[]invitation) ([]fsm.Command, error) {
		if *all = append(p.withoutEnded(s, *all), v); len(*all) > perShard {
			return nil, errTooMany
		}
		return nil, nil
	})
}

// getsNames reports whether a network gets a DNS service with an invitation. After its first device, the lack of one may be a choice.
func getsNames(n *network.Entry) bool {
	return n.Authorized+len(n.Services)+len(n.DNSServers) == 0 && n.DNSDomain == ""
}

func (p *Portal) addNames(ctx context.Context, n *network.Entry) (notes []string) {
	if !getsNames(n) {
		return nil
	}
	c := &admin.Change{ID: n.ID, Revision: n.Revision}
	c.Mark(&c.Services)
	c.Services = []admin.NetworkService{{Name: "dns", DNS: true}}
	changed, err := p.o.Networks.ChangeNetwork(admin.WithAttempt(ctx, nil), c)
	if err != nil {
		return []string{"devices get no names, because the service dns was not added: " + err.Error()}
	}
	return []string{"added the service dns, so that devices have names: " + changed.ServiceText(&changed.Services[0])}
}

// Invitations implements [admin.Invitations].
func (p *Portal) Invitations(_ context.Context, id vl2.NetworkID) ([]admin.Invitation, error) {
	s, found := p.state(), []admin.Invitation{}
	ref, _, err := refTo(s, id)
	for _, shard := range p.invitations {
		for _, v := range *shard.In(s) {
			if v.Network == ref && p.now().Sub(v.Expires) <= keptFor {
				found = append(found, v.describe(p.now()))
			}
		}
	}
	slices.SortFunc(found, func(a, b admin.Invitation) int { return cmp.Or(a.Expires.Compare(b.Expires), cmp.Compare(a.ID, b.ID)) })
	return found, err
}

// RevokeInvitation implements [admin.Invitations].
func (p *Portal) RevokeInvitation(ctx context.Context, q *admin.InvitationName) (*admin.Invitation, error) {
	id := strings.ToLower(q.ID)
	find := func(all []invitation) (*invitation, error) {
		i := slices.IndexFunc(all, func(v invitation) bool { return v.id() == id && v.Network.ID == q.Network })
		if i < 0 {
			return nil, &admin.Error{Status: http.StatusNotFound, Why: "the network has no such invitation", Hint: "rootctl network invitation list shows them"}
		}
		return &all[i], nil
	}
	v, err := find(*p.shardOf(id).Now())
	if err == nil && !q.DryRun {
		err = p.shardOf(id).Update(ctx, "revoke invitation "+id, func(all *[]invitation) (err error) {
			if v, err = find(*all); err == nil {
				v.Revoked = true
			}
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	return new(v.describe(p.now())), nil
}
