package admission

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"net/http"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// The token in the page of a device is its network (8), its address (5) and a MAC (17). The MAC also covers its key, the period, and the
// time of its last authorization. So every member makes the same token without writing to the log, and it works once.
const (
	tokenHead   = 8 + vl1.AddressLen
	tokenLen    = tokenHead + 17
	tokenPeriod = 10 * time.Minute
)

func (a *Service) deviceToken(s *fsm.State, id vl2.NetworkID, device *vl1.Identity, at time.Time) string {
	var authorizedAt int64
	if d, ok := s.Networks.Device(id, device.Address); ok {
		authorizedAt = d.AuthorizedAt
	}
	head := device.Address.Append(binary.BigEndian.AppendUint64(nil, uint64(id)))
	mac := hmac.New(sha256.New, a.pageKey)
	mac.Write(head)
	mac.Write(device.Key[:])
	_ = binary.Write(mac, binary.BigEndian, []int64{at.Truncate(tokenPeriod).Unix(), authorizedAt}) // a hash takes everything
	return base64.RawURLEncoding.EncodeToString(mac.Sum(head)[:tokenLen])
}

// SignInPage is the [controller.SignInPage] of the cluster.
func (a *Service) SignInPage(s *fsm.State, id vl2.NetworkID, device *vl1.Identity) string {
	if !records.SignInPolicies.Has(records.In(s), id.String()) || providerIn(records.In(s)) == nil {
		return ""
	}
	if d, ok := s.Networks.Device(id, device.Address); ok && (d.Barred() || d.HasKey && d.Key != device.Key) {
		return ""
	}
	return records.PublicPages.Read(records.In(s)).URL + "/signin/" + a.deviceToken(s, id, device, a.now())
}

func parseToken(token string) (id vl2.NetworkID, a vl1.Address, ok bool) {
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(b) != tokenLen {
		return 0, 0, false
	}
	return vl2.NetworkID(binary.BigEndian.Uint64(b)), vl1.AddressFrom(b[8:tokenHead]), true
}

var errOldPage = &Rejection{http.StatusNotFound, "This link was used, is too old, or is not complete. ZeroTier shows a new one: zerotier-cli listnetworks."}

// DeviceOfToken returns the device whose token it is, in this period or in the one before.
func (a *Service) DeviceOfToken(s *fsm.State, token string) (vl2.NetworkID, vl1.Address, error) {
	id, address, ok := parseToken(token)
	if d, known := s.Networks.Device(id, address); ok && known && d.HasKey {
		for _, at := range []time.Time{a.now(), a.now().Add(-tokenPeriod)} {
			if hmac.Equal([]byte(token), []byte(a.deviceToken(s, id, &vl1.Identity{Address: address, Key: d.Key}, at))) {
				return id, address, nil
			}
		}
	}
	return 0, 0, errOldPage
}
