package challenge

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	challengeLabel = "_acme-challenge."
	// lifetime ends the challenges of clients that never remove them, as in acme-dns. Some clients wait for 20 minutes before they go on.
	lifetime = time.Hour
	// maxValues is for a name and its wildcard, which share a record, and for two clients that do the same at once.
	maxValues = 4
	// maxNames is the limit for one device. It is the number of names in one certificate of Let's Encrypt.
	maxNames = 100
	// maxSwept keeps a log entry small.
	maxSwept = 100
)

// keyPrefix is the beginning of the keys of all grants or challenges for a name.
func keyPrefix(id vl2.NetworkID, name string) string { return id.String() + name + " " }

func rowOf(id vl2.NetworkID, name string, device vl1.Address) records.Row {
	return records.Row{Key: keyPrefix(id, name) + device.String(), Network: id}
}

// Texts implements names.Challenges.
func (s *Service) Texts(id vl2.NetworkID, name string) []string {
	if z := s.zoneOf(id); z != nil && z.unfit == nil {
		return s.texts(z, plain(name))
	}
	return nil
}

// texts returns the TXT records at a name. It decides again who may prove the name, so a challenge ends when its device is blocked or
// renamed.
func (s *Service) texts(z *zone, recordName string) (all []string) {
	name, ok := strings.CutPrefix(recordName, challengeLabel)
	if !ok {
		return nil
	}
	prefix, now := keyPrefix(z.Network, name), s.now()
	for c := range records.Challenges.From(s.records.State(), prefix) {
		if !strings.HasPrefix(c.Key, prefix) {
			break
		}
		if now.Before(c.Expires) && s.mayProve(z, c.Device, name) {
			all = append(all, c.Values...)
		}
	}
	return all
}

// publish adds a value to the challenge of a device. It also removes expired challenges, so that they need no timer.
func (s *Service) publish(ctx context.Context, id vl2.NetworkID, device vl1.Address, name, value string) error {
	return s.records.Edit(ctx, "publish challenge", func(tx *records.Tx) error {
		now, others, swept := s.now(), 0, 0
		next := &records.Challenge{Row: rowOf(id, name, device), Name: name, Device: device, Expires: now.Add(lifetime)}
		for c := range records.Challenges.InNetwork(tx.State, id) {
			switch isLive := now.Before(c.Expires); {
			case c.Key == next.Key && isLive:
				next.Values = slices.DeleteFunc(c.Values, func(v string) bool { return v == value })
			case c.Device == device && isLive:
				others++
			case c.Key != next.Key && !isLive && swept < maxSwept:
				records.Challenges.Delete(tx, c.Key)
				swept++
			}
		}
		if others >= maxNames {
			return admin.Refuse("", fmt.Sprintf("this device has challenges for %d names", maxNames), "try again in an hour")
		}
		next.Values = append(next.Values[max(0, len(next.Values)+1-maxValues):], value)
		records.Challenges.Put(tx, next)
		return nil
	})
}

// withdraw removes a value from the challenge of a device, if it is there.
func (s *Service) withdraw(ctx context.Context, id vl2.NetworkID, device vl1.Address, name, value string) error {
	return s.records.EditIfNeeded(ctx, "remove challenge", func(tx *records.Tx) error {
		c := records.Challenges.Get(tx, rowOf(id, name, device).Key)
		if c == nil {
			return nil
		}
		c.Values = slices.DeleteFunc(c.Values, func(v string) bool { return v == value })
		if len(c.Values) == 0 {
			records.Challenges.Delete(tx, c.Key)
		} else {
			records.Challenges.Put(tx, c)
		}
		return nil
	})
}
