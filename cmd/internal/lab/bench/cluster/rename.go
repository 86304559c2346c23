package cluster

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// The kinds of changes.
const (
	withoutKey     = "change"
	withKey        = "change with a key"          // as rootctl sends it
	ofOnlineDevice = "the same, device is online" // its member tells when it was seen, and pushes to it
	inLargeNetwork = "change in a large network"
)

// rename writes to rootd by renaming the writer's device.
type rename struct {
	*rootd
	clients []*http.Client // by member
	devices []vl1.Identity // by writer
	keyed   bool
}

// renames returns a subject for each kind of change.
func (r *rootd) renames(ctx context.Context, rootswarm string) ([]writeSubject, error) {
	online, err := r.attachDevices(ctx, rootswarm, manyWriters)
	if err != nil {
		return nil, err
	}
	var offline []vl1.Identity
	adding := &admin.DeviceChanges{Network: r.network}
	for writer := range vl1.Address(manyWriters) {
		id := vl1.Identity{Address: 0x20_0000_0000 + writer, Key: vl1.PublicKey{1}}
		offline = append(offline, id)
		adding.Devices = append(adding.Devices, admin.DeviceChange{Address: id.Address, Identity: id.String(), Set: []string{"name"}})
	}
	var clients []*http.Client
	for _, m := range r.members {
		transport := &http.Transport{DialContext: dialUnix(m.Socket()), MaxIdleConnsPerHost: manyWriters, DisableCompression: true}
		clients = append(clients, &http.Client{Transport: transport})
	}
	_, err = r.admin.ChangeDevices(ctx, adding)
	return []writeSubject{
		{rename{r, clients, offline, false}, r.name, []string{withoutKey}},
		{rename{r, clients, offline, true}, r.name, []string{withKey}},
		{rename{r, clients, online, true}, r.name, []string{ofOnlineDevice}},
	}, err
}

func (r rename) write(ctx context.Context, member, writer int, value string) error {
	device := r.devices[writer].Address
	change := fmt.Appendf(nil, `{"network":"%v","devices":[{"address":"%v","set":["name"],"name":%q}]}`, r.network, device, value)
	req, err := http.NewRequestWithContext(ctx, http.MethodPatch, "http://rootd/v1/networks/devices", bytes.NewReader(change))
	if err != nil {
		return err
	}
	if r.keyed {
		req.Header.Set(admin.IdempotencyHeader, rand.Text())
	}
	answer, _, err := exchange(r.clients[member], req)
	if err == nil && !bytes.Contains(answer, []byte(value)) {
		return fmt.Errorf("rename device %v to %s: the answer is %s", device, value, answer)
	}
	return err
}
