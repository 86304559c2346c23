package client

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// surface is the client's external endpoint, as one peer reported it on one path.
type surface struct {
	reporter vl1.Address
	at       int64
	sock     Socket
	scope    vl1.Scope
	from     netip.AddrPort
	mine     netip.AddrPort
}

// seen handles a report of the client's external endpoint. If a root reports a different IP on the same path within ten minutes, all paths
// of that scope and family are reset. They get an ECHO, and are not used until they answer.
func (c *Client) seen(e *Env, r *peer, p *path, mine netip.AddrPort) {
	scope := vl1.ScopeOf(mine.Addr())
	if scope != p.scope || scope == vl1.ScopeNone || scope == vl1.ScopeLoopback && !c.loopback || scope == vl1.ScopeMulticast {
		return
	}
	for i := range c.surfaces {
		s := &c.surfaces[i]
		if s.reporter != r.id.Address || s.sock != p.sock || s.scope != scope || s.from != p.addr {
			continue
		}
		changed := r.root && e.Now-s.at < surfaceMemory && !sameIP(s.mine, mine)
		s.mine, s.at = mine, e.Now
		if changed {
			c.resetScope(e, r, scope, mine)
		}
		return
	}
	c.surfaces = append(c.surfaces, surface{
		reporter: r.id.Address, at: e.Now, sock: p.sock, scope: scope, from: p.addr, mine: mine,
	})
}

func (c *Client) resetScope(e *Env, r *peer, scope vl1.Scope, mine netip.AddrPort) {
	c.stats.Resets++
	e.notice(c, Notice{Kind: PathsReset, Peer: r.id.Address, At: mine})
	var reporter netip.AddrPort
	for _, s := range c.surfaces {
		if s.mine == mine && s.at == e.Now && s.reporter == r.id.Address {
			reporter = s.from
		}
	}
	c.surfaces = slices.DeleteFunc(c.surfaces, func(s surface) bool { return s.from != reporter && s.scope == scope })
	for _, q := range c.peers {
		for i := range q.slots {
			s := &q.slots[i]
			if familyOf(s.p.addr) != familyOf(mine) || s.p.scope != scope {
				continue
			}
			c.contact(e, q.peer, s.p.sock, s.p.addr, false)
			s.p.lastOut = e.Now
			s.learned = 0 // not used until it answers
		}
	}
}

// pushPaths sends the client's endpoints to a trusted peer, more often if the peer is reached only through a root.
func (c *Client) pushPaths(e *Env, p *path, r *peer, hops uint8) {
	every := int64(pushWithout)
	if hops == 0 {
		every = c.period(pushWithPath, slowPushes)
	}
	if e.Now-r.lastPushOut < every {
		return
	}
	r.lastPushOut = e.Now
	list := e.pushed[:0]
	for _, at := range c.local {
		list = append(list, vl1.DirectPath{Endpoint: at})
	}
	for _, s := range c.surfaces {
		if d := (vl1.DirectPath{Endpoint: s.mine}); c.fam.OwnSurfaces && !slices.Contains(list, d) && len(list) < maxPushed {
			list = append(list, d)
		}
	}
	e.pushed = list
	if len(list) == 0 {
		return
	}
	out := vl1.AppendPushDirectPaths(c.begin(e, r.id.Address, vl1.VerbPushDirectPaths), list...)
	c.reply(e, p, r, vl1.Compress(out, e.unpack[:]))
}

const maxPushed = 40
