package vl2_test

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// The files in testdata were made by the reference implementation, 1.14.1.

type hexBytes []byte

func (h *hexBytes) UnmarshalText(b []byte) (err error) {
	*h, err = hex.DecodeString(string(b))
	return err
}

func load[T any](t testing.TB, file string) (cases []T) {
	t.Helper()
	b, err := os.ReadFile("testdata/" + file)
	if err == nil {
		err = json.Unmarshal(b, &cases)
	}
	if err != nil || len(cases) == 0 {
		t.Fatalf("%s: %d cases: %v", file, len(cases), err)
	}
	return cases
}

func secret(t testing.TB, s string) *vl1.SecretIdentity {
	t.Helper()
	id, err := vl1.ParseSecretIdentity(s)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func same(t testing.TB, what string, got, want []byte) {
	t.Helper()
	if !bytes.Equal(got, want) {
		t.Errorf("%s:\ngot  %x\nwant %x", what, got, want)
	}
}

func TestDictionaryVectors(t *testing.T) {
	for _, c := range load[struct {
		Kind, Case string
		Entries    []struct {
			Key, Type string
			Value     any
		}
		Bytes hexBytes
		Read  []struct {
			Key        string
			Found      *bool
			Value      hexBytes
			AsUnsigned uint64 `json:"as_unsigned,string"`
			AsBool     bool   `json:"as_bool"`
		}
	}](t, "dictionary.json") {
		t.Run(c.Case, func(t *testing.T) {
			if c.Kind == "encode" && c.Case != "signed numbers" { // clients never send or read any of these
				var d vl2.Dictionary
				for _, e := range c.Entries {
					switch v := e.Value.(type) {
					case bool:
						d = d.AppendBool(e.Key, v)
					case string:
						switch e.Type {
						case "unsigned":
							n, _ := strconv.ParseUint(v, 10, 64)
							d = d.AppendUint(e.Key, n)
						case "binary":
							b, _ := hex.DecodeString(v)
							d = d.AppendBytes(e.Key, b)
						default:
							d = d.AppendText(e.Key, v)
						}
					}
				}
				same(t, "dictionary", d, c.Bytes)
			}
			d := vl2.Dictionary(c.Bytes)
			for _, r := range c.Read {
				got, found := d.Bytes(r.Key)
				if found != (r.Found == nil || *r.Found) {
					t.Errorf("%q found: %v", r.Key, found)
				}
				same(t, r.Key, got, r.Value)
				if r.Found != nil && (d.Uint(r.Key) != r.AsUnsigned || d.Bool(r.Key) != r.AsBool) {
					t.Errorf("%q is %d, %v, not %d, %v", r.Key, d.Uint(r.Key), d.Bool(r.Key), r.AsUnsigned, r.AsBool)
				}
			}
		})
	}
}

func TestAddressVectors(t *testing.T) {
	for _, c := range load[struct {
		Kind     string
		Network  vl2.NetworkID `json:"network_id"`
		Address  vl1.Address
		SixPlane string
		RFC4193  string
		MAC      string
	}](t, "addresses.json") {
		if c.Kind == "mac" {
			if got := c.Network.MAC(c.Address).String(); got != c.MAC {
				t.Errorf("MAC of %s in %s is %s, not %s", c.Address, c.Network, got, c.MAC)
			}
			continue
		}
		if got := c.Network.SixPlane(c.Address).String(); got != c.SixPlane {
			t.Errorf("6PLANE address is %s, not %s", got, c.SixPlane)
		}
		if got := c.Network.RFC4193(c.Address).String(); got != c.RFC4193 {
			t.Errorf("RFC 4193 address is %s, not %s", got, c.RFC4193)
		}
	}
}

func TestRuleVectors(t *testing.T) {
	for _, c := range load[struct {
		Case  string
		Rules json.RawMessage
		Bytes hexBytes
	}](t, "rules.json") {
		t.Run(c.Case, func(t *testing.T) {
			var rules []vl2.Rule
			if err := json.Unmarshal(c.Rules, &rules); err != nil {
				t.Fatal(err)
			}
			same(t, "rules", vl2.AppendRules(nil, rules), c.Bytes)
			back, err := vl2.DecodeRules(c.Bytes)
			if err != nil {
				t.Fatal(err)
			}
			same(t, "rules again", vl2.AppendRules(nil, back), c.Bytes)
			text, err := json.Marshal(back)
			if err != nil {
				t.Fatal(err)
			}
			var got, want any
			_, _ = json.Unmarshal(text, &got), json.Unmarshal(c.Rules, &want)
			a, _ := json.Marshal(got)
			b, _ := json.Marshal(want)
			same(t, "JSON", a, b)
		})
	}
}

type credential struct {
	Kind, Case string
	Signer     string          `json:"signing_identity"`
	Signers    []string        `json:"signing_identities"`
	Serialized hexBytes        //
	Fields     json.RawMessage //
	Timestamp  int64           `json:",string"`
	MaxDelta   uint64          `json:"max_delta,string"`
	Network    vl2.NetworkID   `json:"network_id"`
	IssuedTo   vl1.Identity    `json:"issued_to_identity"`
}

type credentialFields struct {
	ID, Value    uint32
	Network      vl2.NetworkID `json:"network_id"`
	Timestamp    int64         `json:",string"`
	Threshold    int64         `json:",string"`
	Flags        uint64        `json:",string"`
	IssuedTo     vl1.Address   `json:"issued_to"`
	Target       vl1.Address
	CredentialID uint32 `json:"credential_id"`
	Kind         int    `json:"credential_type_number"`
	Chain        int    `json:"max_custody_chain_length"`
	Rules        []vl2.Rule
	Custody      []struct{ To vl1.Address }
	Things       []struct {
		Type  string
		Value hexBytes
	}
}

func TestCredentialVectors(t *testing.T) {
	tried := map[string]int{}
	for _, c := range load[credential](t, "credentials.json") {
		var f credentialFields
		if len(c.Fields) > 0 {
			if err := json.Unmarshal(c.Fields, &f); err != nil {
				t.Fatal(err)
			}
		}
		is := vl2.Issue{Network: f.Network, Time: f.Timestamp, Device: f.IssuedTo}
		var got []byte
		switch c.Kind {
		case "membership":
			if c.Case != "as the controller makes it" {
				continue
			}
			got = vl2.AppendMembership(nil, &vl2.Membership{Network: c.Network, Issued: c.Timestamp, MaxDelta: int64(c.MaxDelta), Device: c.IssuedTo}, secret(t, c.Signer))
		case "capability":
			if f.Chain != 1 || len(f.Custody) != 1 { // passed on by devices
				continue
			}
			is.Device = f.Custody[0].To
			got = vl2.AppendCapability(nil, &is, &vl2.Capability{ID: f.ID, Rules: vl2.AppendRules(nil, f.Rules), Count: len(f.Rules)}, secret(t, c.Signers[0]))
		case "tag":
			got = vl2.AppendTag(nil, &is, vl2.Tag{ID: f.ID, Value: f.Value}, secret(t, c.Signer))
		case "ownership":
			var ips []netip.Addr
			for _, thing := range f.Things {
				if a, ok := netip.AddrFromSlice(thing.Value); ok {
					ips = append(ips, a)
				}
			}
			if len(ips) != len(f.Things) || f.Flags != 0 {
				continue
			}
			got = vl2.AppendOwnership(nil, &is, f.ID, ips, secret(t, c.Signer))
		case "revocation":
			if f.Kind != 1 || f.Flags&^1 != 0 || f.CredentialID != 0 {
				continue
			}
			got = vl2.AppendRevocation(nil, &vl2.Revocation{ID: f.ID, Network: f.Network, Device: f.Target, Threshold: f.Threshold, Spread: f.Flags == 1}, secret(t, c.Signer))
		default:
			continue
		}
		tried[c.Kind]++
		same(t, c.Kind, got, c.Serialized)
	}
	for _, kind := range []string{"membership", "capability", "tag", "ownership", "revocation"} {
		if tried[kind] == 0 {
			t.Errorf("no %s among the vectors that a controller makes", kind)
		}
	}
}

type configVector struct {
	Case       string
	Signer     string       `json:"signing_identity"`
	Device     vl1.Identity `json:"issued_to_identity"`
	Dictionary hexBytes
	Config     struct {
		Network        vl2.NetworkID `json:"network_id"`
		Timestamp      int64         `json:",string"`
		MaxDelta       int64         `json:"credential_time_max_delta,string"`
		Revision       uint64        `json:",string"`
		IssuedTo       vl1.Address   `json:"issued_to"`
		TraceTarget    vl1.Address   `json:"remote_trace_target"`
		TraceLevel     uint64        `json:"remote_trace_level"`
		Flags          uint64        `json:",string"`
		MulticastLimit uint64        `json:"multicast_limit"`
		Type, Name     string
		MTU            uint64
		Specialists    []string
		Routes         []struct {
			Target        netip.Prefix
			Via           *string
			Flags, Metric uint16
		}
		IPs   []netip.Prefix `json:"static_ips"`
		Rules []vl2.Rule
		DNS   struct {
			Domain  string
			Servers []string
		}
		Membership                    *struct{ Serialized hexBytes }
		Capabilities, Tags, Ownership []struct{ Serialized hexBytes }
		SSO                           struct{ Enabled bool }
	}
}

func withoutPort(s string) netip.Addr {
	s, _, _ = strings.Cut(s, "/")
	a, _ := netip.ParseAddr(s)
	return a
}

func TestConfigVectors(t *testing.T) {
	tried := 0
	for _, v := range load[configVector](t, "network-config.json") {
		if v.Config.SSO.Enabled {
			continue
		}
		tried++
		t.Run(v.Case, func(t *testing.T) {
			in := &v.Config
			c := vl2.Config{
				Network: in.Network, Device: in.IssuedTo, Time: in.Timestamp, MaxDelta: in.MaxDelta, Revision: in.Revision,
				TraceTarget: in.TraceTarget, TraceLevel: in.TraceLevel, Flags: vl2.ConfigFlags(in.Flags), MulticastLimit: in.MulticastLimit,
				Public: in.Type == "public", Name: in.Name, MTU: in.MTU, Addresses: in.IPs, Rules: vl2.AppendRules(nil, in.Rules), DNSDomain: in.DNS.Domain,
			}
			if in.Membership != nil {
				c.Membership = in.Membership.Serialized
			}
			for _, s := range in.Specialists {
				n, _ := strconv.ParseUint(s, 16, 64)
				c.Specialists = append(c.Specialists, vl2.Specialist(n))
			}
			for _, r := range in.Routes {
				route := vl2.Route{Target: r.Target, Flags: r.Flags, Metric: r.Metric}
				if r.Via != nil {
					route.Via = withoutPort(*r.Via)
				}
				c.Routes = append(c.Routes, route)
			}
			for _, s := range in.DNS.Servers {
				c.DNSServers = append(c.DNSServers, withoutPort(s))
			}
			for _, x := range in.Capabilities {
				c.Capabilities = append(c.Capabilities, x.Serialized...)
			}
			for _, x := range in.Tags {
				c.Tags = append(c.Tags, x.Serialized...)
			}
			for _, x := range in.Ownership {
				c.Ownerships = append(c.Ownerships, x.Serialized...)
			}
			same(t, "configuration", vl2.AppendConfig(nil, &c), v.Dictionary)
		})
	}
	if tried < 10 {
		t.Errorf("only %d configurations", tried)
	}
}

func TestChunkVectors(t *testing.T) {
	for _, c := range load[struct {
		Case       string
		Network    vl2.NetworkID `json:"network_id"`
		Signer     string        `json:"signing_identity"`
		Update     string        `json:"config_update_id"`
		Dictionary hexBytes
		Chunks     []struct {
			Index, Length int
			From          int `json:"signed_from"`
			Payload       hexBytes
		}
	}](t, "chunks.json") {
		t.Run(c.Case, func(t *testing.T) {
			update, _ := strconv.ParseUint(c.Update, 16, 64)
			signer := secret(t, c.Signer)
			n := 0
			vl2.Chunks(c.Network, update, vl2.Dictionary(c.Dictionary), signer, func(chunk []byte) {
				same(t, "chunk", chunk, c.Chunks[n].Payload[c.Chunks[n].From:])
				n++
			})
			if n != len(c.Chunks) {
				t.Errorf("%d chunks, not %d", n, len(c.Chunks))
			}
		})
	}
}

// TestAnswerChunks: an answer has no signature if it is one chunk. Clients take no larger configuration without.
func TestAnswerChunks(t *testing.T) {
	const network, largest = vl2.NetworkID(0x5ac2acf3d2000001), 9740
	for size, want := range map[int][]int{
		1:           {10 + 1},
		largest:     {10 + largest},
		largest + 1: {largest + vl2.ChunkOverhead, 1 + vl2.ChunkOverhead},
	} {
		config := bytes.Repeat([]byte{'x'}, size)
		var sizes []int
		var data []byte
		vl2.AnswerChunks(nil, network, 1, config, blankSigner{}, func(chunk []byte) {
			if got := vl2.NetworkID(binary.BigEndian.Uint64(chunk)); got != network {
				t.Errorf("a chunk names the network %v, want %v", got, network)
			}
			sizes = append(sizes, len(chunk))
			data = append(data, chunk[10:10+binary.BigEndian.Uint16(chunk[8:])]...)
		})
		if !slices.Equal(sizes, want) || !bytes.Equal(data, config) {
			t.Errorf("%d bytes: chunks of %v bytes with %d of data, want chunks of %v", size, sizes, len(data), want)
		}
	}
}

type blankSigner struct{}

func (blankSigner) Sign([]byte) (blank vl1.Signature) { return blank }

func TestRequest(t *testing.T) {
	meta := vl2.Dictionary(nil).AppendUint("v", 7).AppendUint("pv", 12).AppendUint("majv", 1).AppendUint("minv", 14).AppendUint("revv", 1).AppendUint("revr", 1).AppendText("o", "linux/x86_64")
	b := binary.BigEndian.AppendUint64(nil, 0x5ac2acf3d2000001)
	b = append(binary.BigEndian.AppendUint16(b, uint16(len(meta))), meta...)
	b = binary.BigEndian.AppendUint64(b, 42)
	b = binary.BigEndian.AppendUint64(b, 1_700_000_000_000)
	r, err := vl2.DecodeRequest(b)
	if err != nil || r.Network != 0x5ac2acf3d2000001 || r.Revision != 42 || r.Time != 1_700_000_000_000 || r.Protocol != 12 || r.Minor != 14 || !r.RulesEngine || r.System != "linux/x86_64" {
		t.Errorf("%+v, %v", r, err)
	}
	for n := range len(b) {
		if r, err := vl2.DecodeRequest(b[:n]); (err == nil) != (n >= 8) || r.Time != 0 {
			t.Errorf("of %d bytes: %+v, %v", n, r, err)
		}
	}
}
