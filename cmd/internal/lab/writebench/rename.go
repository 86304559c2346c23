package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// rename writes to rootd by renaming the writer's device. Its options add work that a put into etcd does not have.
type rename struct {
	*rootd
	joined bool // the device has an identity, so the answer shows when any member last saw it
	keyed  bool // the request has an idempotency key, so the log stores the answer, too
}

const (
	firstNewDevice    vl1.Address = 0x10_0000_0000
	firstJoinedDevice vl1.Address = 0x20_0000_0000
)

func joinedDevices() (devices []admin.DeviceChange) {
	for writer := range vl1.Address(manyWriters) {
		identity := vl1.Identity{Address: firstJoinedDevice + writer, Key: vl1.PublicKey{1}}
		devices = append(devices, admin.DeviceChange{Address: identity.Address, Identity: identity.String(), Set: []string{"name"}})
	}
	return devices
}

func (r rename) String() string {
	name := "rootd"
	if r.joined {
		name += ", joined"
	}
	if r.keyed {
		name += ", key"
	}
	return name
}

func (r rename) write(ctx context.Context, member, writer int, value string) error {
	device := firstNewDevice + vl1.Address(writer)
	if r.joined {
		device = firstJoinedDevice + vl1.Address(writer)
	}
	change := fmt.Appendf(nil, `{"network":"%v","devices":[{"address":"%v","set":["name"],"name":%q}]}`, r.network, device, value)
	req, err := http.NewRequestWithContext(ctx, http.MethodPatch, "http://rootd/v1/networks/devices", bytes.NewReader(change))
	if err != nil {
		return err
	}
	if r.keyed {
		req.Header.Set(admin.IdempotencyHeader, rand.Text())
	}
	answer, _, err := exchange(r.writers[member], req)
	if err == nil && !bytes.Contains(answer, []byte(value)) {
		return fmt.Errorf("rename device %v to %s: the answer is %s", device, value, answer)
	}
	return err
}
