package admission

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

const nas = firstDevice

func (h *history) tryInviteReplacement(terms admin.InvitationTerms) (*admin.NewInvitation, error) {
	return h.Invite(h.operator(), &admin.InvitationRequest{Network: h.id, InvitationTerms: terms})
}

// inviteReplacement returns the code of an invitation. A gateway has no link, so it is taken from the command.
func (h *history) inviteReplacement(old vl1.Address) string {
	_, rest, _ := strings.Cut(must(h.tryInviteReplacement(admin.InvitationTerms{Replaces: old})).Shell, "/i/")
	passInBubble(time.Second)
	return rest[:strings.IndexFunc(rest, func(c rune) bool { return (c < 'a' || c > 'z') && (c < '0' || c > '9') })]
}

func (h *history) redeemAs(code string, a vl1.Address) error {
	return h.Redeem(h.ctx, code, Applicant{Address: a, Name: "new-host"})
}

// reachOf returns what a device reaches and what reaches it, without its own address.
func (h *history) reachOf(a vl1.Address) (all []string) {
	for f, holds := range h.observe().facts {
		if holds && (f.from == a || f.to == a) {
			all = append(all, strings.ReplaceAll(fmt.Sprint(f.from.String(), f.to.String(), f.port), a.String(), " it "))
		}
	}
	slices.Sort(all)
	return all
}

func TestReplacementTakesThePlace(t *testing.T) {
	for _, c := range []struct {
		old    vl1.Address
		policy string
	}{
		{nas, "everybody reaches nas on tcp/1\nstaff reach vps on tcp/3\n"},
		{nas, "everybody except 1a00000001 reaches vps on tcp/3\nkiosk reaches 1a00000001 on tcp/1\n"},
		{exitNode, "everybody reaches vps on tcp/3\nann@example.net reaches nas on tcp/1\nfuture person ann@example.net\n"},
	} {
		withPolicy(t, c.policy, func(t *testing.T, h *history) {
			settings := admin.DeviceSettings{Tags: []admin.DeviceTag{h.role("staff")}, WatchSeconds: 600, Note: "in the cellar"}
			h.edit(admin.DeviceChange{Address: c.old, Owner: "ann@example.net", DeviceSettings: settings}, "owner", "tags", "watch_seconds", "note")
			code := h.inviteReplacement(c.old)
			was, reach, index := h.stored(c.old), h.reachOf(c.old), h.state().Index
			must(0, h.redeemAs(code, laptop))

			describe := func(d *network.Device) string {
				return fmt.Sprint(d.Authorized, d.Name, d.Addresses, d.Tags, d.Owner, d.WatchSeconds, d.Note, d.Until)
			}
			if got := describe(h.stored(laptop)); got != describe(was) || h.state().Index != index+1 {
				t.Errorf("after %d entries, the new device has %s, want %s", h.state().Index-index, got, describe(was))
			}
			if old := h.stored(c.old); !old.Barred() || old.VoidUntil == 0 || old.Name == was.Name || len(old.Addresses) > 0 {
				t.Errorf("the old device is %+v", old)
			}
			if got := h.reachOf(laptop); len(reach) == 0 || !slices.Equal(got, reach) {
				t.Errorf("%s: the old device had %q, and the new one has %q", c.policy, reach, got)
			}
			if n, _ := h.state().Networks.Network(h.id); n.HasGateway(c.old) || n.HasGateway(laptop) != (c.old == exitNode) {
				t.Errorf("the routes are %+v", n.GatewayRoutes)
			}
			again, other, old := h.redeemAs(code, laptop), h.redeemAs(code, tablet), h.redeemAs(code, c.old)
			if again != nil || !errors.Is(other, ErrUsed) || !errors.Is(old, errBarred) {
				t.Errorf("a further use by the new device: %v; by another: %v; by the old one: %v", again, other, old)
			}
		})
	}
}

func TestReplacementAfterAChange(t *testing.T) {
	block := func(h *history) { h.edit(admin.DeviceChange{Address: nas}, "authorized") }
	forget := func(h *history) { h.edit(admin.DeviceChange{Address: nas, Forget: true}) }
	for name, c := range map[string]struct {
		change func(*history)
		want   string // the name of the new device; "": it is refused
	}{
		"renamed":             {func(h *history) { h.edit(authorizedAs(nas, "files"), "name") }, "files"},
		"blocked":             {block, ""},
		"blocked and back":    {func(h *history) { block(h); h.edit(authorizedAs(nas, ""), "authorized") }, ""},
		"forgotten":           {forget, ""},
		"forgotten and added": {func(h *history) { forget(h); h.edit(authorizedAs(nas, "nas"), "name", "authorized") }, ""},
		"given away":          {func(h *history) { h.edit(admin.DeviceChange{Address: nas, Owner: "ben@example.net"}, "owner") }, ""},
		"replaced":            {func(h *history) { must(0, h.redeemAs(h.inviteReplacement(nas), tablet)) }, ""},
		"its owner is blocked": {func(h *history) {
			must(h.BarPerson(h.operator(), &admin.PersonChange{Name: "ann@example.net", Barred: true}))
		}, ""},
	} {
		withPolicy(t, "everybody reaches vps on tcp/1\n", func(t *testing.T, h *history) {
			h.edit(admin.DeviceChange{Address: nas, Owner: "ann@example.net"}, "owner")
			code := h.inviteReplacement(nas)
			c.change(h)
			isOpen := slices.ContainsFunc(must(h.Invitations(h.ctx, h.id)), func(v admin.Invitation) bool { return v.State == admin.InvitationOpen })
			err := h.redeemAs(code, laptop)
			works := c.want != ""
			if d := h.stored(laptop); d.Name != c.want || d.Authorized != works || (statusOf(err) == 0) != works || isOpen != works {
				t.Errorf("%s: listed as open: %v; got %v, and the device %+v", name, isOpen, err, d)
			}
		})
	}
}

func TestLostDeviceIsReplacedOnce(t *testing.T) {
	withPolicy(t, "everybody except guest reaches nas on tcp/1\n", func(t *testing.T, h *history) {
		guest := admin.InvitationTerms{Name: "phone", Tags: []admin.DeviceTag{h.role("guest")}}
		must(0, h.redeemAs(path.Base(must(h.tryInviteReplacement(guest)).Link), laptop))
		h.edit(admin.DeviceChange{Address: laptop}, "authorized")
		first, second := h.inviteReplacement(laptop), h.inviteReplacement(laptop)
		must(0, h.redeemAs(first, tablet))
		if d := h.stored(tablet); !d.Authorized || d.Name != "phone" || h.reachesNAS(tablet) {
			t.Errorf("the new device is %+v", d)
		}
		if err := h.redeemAs(second, tablet+1); statusOf(err) != http.StatusGone {
			t.Errorf("the second invitation: %v", err)
		}
	})
}

func TestReplacementKeepsTheSignIn(t *testing.T) {
	withPolicy(t, "everybody reaches nas on tcp/1\n", func(t *testing.T, h *history) {
		h.arriveWith(person("ann", "ann@example.net", "admins"), laptop)
		code, was := h.inviteReplacement(laptop), h.stored(laptop)
		must(0, h.redeemAs(code, tablet))
		if d := h.stored(tablet); d.Until == 0 || d.Until != was.Until || d.Account != was.Account || !slices.Equal(d.Tags, was.Tags) {
			t.Errorf("the new device is %+v, and the old one was %+v", d, was)
		}
		v := must(h.Invitation(code))
		must(h.RevokeInvitation(h.operator(), &admin.InvitationName{Network: h.id, ID: v.ID(), Cascade: true}))
		if h.stored(tablet).Authorized {
			t.Error("the device stays after its invitation was revoked with --cascade")
		}
	})
}

// A block removes the sign-in from the old device. Its tags must not become permanent.
func TestReplacementOfALostDeviceEndsLikeASignIn(t *testing.T) {
	withPolicy(t, "everybody reaches nas on tcp/1\n", func(t *testing.T, h *history) {
		h.arriveWith(person("ann", "ann@example.net", "admins"), laptop)
		was := h.stored(laptop)
		h.edit(admin.DeviceChange{Address: laptop}, "authorized")
		must(0, h.redeemAs(h.inviteReplacement(laptop), tablet))
		d := h.stored(tablet)
		if !d.Authorized || d.Until == 0 || d.Until > was.Until+time.Minute.Milliseconds() {
			t.Errorf("the new device is %+v, and the old one was %+v", d, was)
		}
		if len(was.Tags) == 0 || !slices.Equal(d.Tags, was.Tags) {
			t.Errorf("the new device has the tags %v, and the old one had %v", d.Tags, was.Tags)
		}
		h.edit(admin.DeviceChange{Address: tablet}, "authorized")
		must(0, h.Arrive(h.ctx, person("ann", "ann@example.net")))
		must(0, h.redeemAs(h.inviteReplacement(tablet), tablet+1))
		if tags := h.stored(tablet + 1).Tags; slices.Equal(tags, was.Tags) {
			t.Errorf("after its owner has left the group, a new device gets %v", tags)
		}
	})
}

func TestReplacementIsRefused(t *testing.T) {
	withPolicy(t, "everybody reaches nas on tcp/1\n", func(t *testing.T, h *history) {
		code := h.inviteReplacement(nas)
		for a, why := range map[vl1.Address]string{nas: "Use it on the new device", oldKiosk: "knows this device already"} {
			if err := h.redeemAs(code, a); !strings.Contains(fmt.Sprint(err), why) || h.stored(nas).Name != "nas" {
				t.Errorf("used by %s: %v", a, err)
			}
		}
		h.edit(admin.DeviceChange{Address: oldKiosk, ForSeconds: 100}, "for_seconds")
		h.edit(admin.DeviceChange{Address: exitNode, Owner: "ann@example.net"}, "owner")
		must(h.BarPerson(h.operator(), &admin.PersonChange{Name: "ann@example.net", Barred: true}))
		h.passTime()
		for why, terms := range map[string]admin.InvitationTerms{
			"has no device":        {Replaces: tablet},
			"its access has ended": {Replaces: oldKiosk},
			"is blocked":           {Replaces: exitNode},
			"from the old device":  {Replaces: nas, GatewayTo: []netip.Prefix{lan}},
		} {
			if _, err := h.tryInviteReplacement(terms); !strings.Contains(fmt.Sprint(err), why) {
				t.Errorf("got %v, want %q", err, why)
			}
		}
	})
	q := &admin.InvitationRequest{Network: home, Replaces: 1}
	if _, err := newRig(t, records.OwnersLevel-1).Invite(t.Context(), q); !strings.Contains(fmt.Sprint(err), "needs feature level 7") {
		t.Errorf("before the upgrade is finalized: %v", err)
	}
}

func TestBlockOvertakesAReplacement(t *testing.T) {
	r := newRig(t, records.OwnersLevel)
	r.storeOwner(1, "")
	made := must(r.Invite(t.Context(), &admin.InvitationRequest{Network: home, Replaces: 1}))
	r.log.Overtake = func() {
		out := network.Device{Network: home, Address: 1}
		r.log.Must(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized, To: out}}})
	}
	if err := r.Redeem(t.Context(), path.Base(made.Link), Applicant{Address: 2}); statusOf(err) != http.StatusGone || r.isIn(2) {
		t.Errorf("got %v, and the device is in: %v", err, r.isIn(2))
	}
}

func TestPolicyFollowsOnlyTheAddress(t *testing.T) {
	const text = "kiosk, %s reach pc-1a00000001, 1a00000001.lab, 1a00000001@example.net except %s.\n"
	n := &network.Network{Policy: fmt.Sprintf(text, "1A00000001", "1a00000001")}
	if got := followReplacement(n, nas, laptop).(*fsm.Network).To.Policy; got != fmt.Sprintf(text, laptop, laptop) {
		t.Errorf("the policy is %q", got)
	}
}
