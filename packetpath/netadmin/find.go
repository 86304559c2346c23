package netadmin

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

var _ admin.DeviceFinder = (*Service)(nil)

// found is a device that a search selected.
type found struct {
	in *network.Entry
	d  *network.Device
}

// FindDevices implements [admin.DeviceFinder]. It looks at every device, but describes only those that it returns.
func (svc *Service) FindDevices(ctx context.Context, q *admin.DeviceQuery) (*admin.FoundDevices, error) {
	limit := q.Limit
	if limit <= 0 {
		limit = 50
	}
	nets := svc.view.State().Networks
	var among []*network.Entry
	if n, ok := nets.Network(q.Network); ok {
		among = append(among, n)
	} else if q.Network != 0 {
		return nil, NotFound(q.Network)
	} else {
		among = slices.Collect(nets.Networks())
	}
	var hits []found
	for _, n := range among {
		if len(hits) > limit || ctx.Err() != nil {
			break
		}
		hits = search(hits, nets, n, q, limit)
	}
	a := &admin.FoundDevices{Devices: []admin.FoundDevice{}, More: len(hits) > limit}
	hits = hits[:min(limit, len(hits))]
	for len(hits) > 0 { // one network after the other
		in := hits[0].in
		n := slices.IndexFunc(hits, func(f found) bool { return f.in != in })
		if n < 0 {
			n = len(hits)
		}
		seen := svc.seen(ctx, in, hits[0].d.Address, hits[n-1].d.Address)
		for _, f := range hits[:n] {
			described := svc.DescribeDevice(in, f.d, seen)
			if strings.EqualFold(strings.TrimSpace(q.Search), f.d.Address.String()) {
				described.Grants = describeGrants(f.d)
			}
			a.Devices = append(a.Devices, foundDevice(in, &described))
		}
		hits = hits[n:]
	}
	return a, ctx.Err()
}

// search adds the devices of a network that a query selects, and stops after one more than the limit.
func search(hits []found, nets *network.Set, n *network.Entry, q *admin.DeviceQuery, limit int) []found {
	text := strings.ToLower(strings.TrimSpace(q.Search))
	if a, err := vl1.ParseAddress(text); err == nil {
		if d, ok := nets.Device(n.ID, a); ok && a > q.After && (!q.Waiting || d.Pending()) {
			hits = append(hits, found{n, d})
		}
		return hits
	}
	among := nets.DevicesFrom(n.ID, q.After+1)
	if q.Waiting {
		among = slices.Values(slices.SortedFunc(nets.Waiting(n.ID), func(a, b *network.Device) int { return cmp.Compare(a.Address, b.Address) }))
	}
	first, last, err := vl1.ParseAddressRange(text)
	var lower []byte
	for d := range among {
		hit := text == "" || err == nil && d.Address >= first && d.Address <= last
		if !hit && d.Name != "" {
			lower = appendLower(lower[:0], d.Name)
			hit = bytes.Contains(lower, []byte(text))
		}
		if hit && d.Address > q.After {
			if hits = append(hits, found{n, d}); len(hits) > limit {
				return hits
			}
		}
	}
	return hits
}

// appendLower is like [strings.ToLower], but does not allocate for ASCII. A search reads all names.
func appendLower(b []byte, s string) []byte {
	for i := range len(s) {
		c := s[i]
		if c >= utf8.RuneSelf {
			return append(b[:0], strings.ToLower(s)...)
		}
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		b = append(b, c)
	}
	return b
}
