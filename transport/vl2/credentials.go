package vl2

import (
	"crypto/sha512"
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// Signer signs for the controller of a network. [vl1.SecretIdentity] implements it.
type Signer interface {
	Sign(msg []byte) vl1.Signature
}

// MaxThings is the maximum number of IPs or MACs in one certificate of ownership.
const MaxThings = 16

// Membership is the content of a certificate of membership, which proves that a device belongs to a network. Two devices accept each other's
// frames if their certificates are for the same network and were issued within MaxDelta of each other.
type Membership struct {
	Network  NetworkID
	Issued   int64 // ms
	MaxDelta int64 // ms
	Device   vl1.Identity
	// Renewed, if not 0, is a second time in ms. Devices then compare Issued only with revocations and with earlier certificates of the
	// device, and apply MaxDelta to Renewed: they read the first tuple with an ID for the former, and the last one for the latter. Clients
	// before 1.6.6 compare tuples by position, so they refuse such a certificate.
	Renewed int64
}

// Qualifiers of a certificate of membership.
const (
	qualifierTime    = 0
	qualifierNetwork = 1
	qualifierDevice  = 2
	qualifierKey     = 3 // to 6: the first 32 bytes of a hash of the identity
	anyDelta         = 1<<64 - 1
)

// Sizes of a certificate of membership.
const (
	membershipLen = 272
	tupleLen      = 24
	// MaxMembership is the size with a second time. Clients accept no more tuples than that.
	MaxMembership = membershipLen + tupleLen
)

// AppendMembership appends a signed certificate of membership, 272 bytes:
//
//	0   1   1
//	1   2   number of tuples, 7
//	3   ..  tuples of 24 bytes: ID, value, largest difference; ascending by ID
//	171 5   signer
//	176 96  signature of the tuples
//
// [Membership.Renewed] adds an eighth tuple.
func AppendMembership(b []byte, m *Membership, signer Signer) []byte {
	b = append(slices.Grow(b, MaxMembership), 1, 0, 7)
	start := len(b)
	tuple := func(id, value, delta uint64) {
		b = binary.BigEndian.AppendUint64(b, id)
		b = binary.BigEndian.AppendUint64(b, value)
		b = binary.BigEndian.AppendUint64(b, delta)
	}
	if m.Renewed == 0 {
		tuple(qualifierTime, uint64(m.Issued), uint64(m.MaxDelta))
	} else {
		b[start-1]++
		tuple(qualifierTime, uint64(m.Issued), anyDelta)
		tuple(qualifierTime, uint64(m.Renewed), uint64(m.MaxDelta))
	}
	tuple(qualifierNetwork, uint64(m.Network), 0)
	tuple(qualifierDevice, uint64(m.Device.Address), anyDelta)
	print := Fingerprint(&m.Device)
	for i := range uint64(4) {
		tuple(qualifierKey+i, binary.BigEndian.Uint64(print[8*i:]), anyDelta)
	}
	sig := signer.Sign(b[start:])
	return append(m.Network.Controller().Append(b), sig[:]...)
}

// SignedMembership is a certificate of membership as a device presents it. Its signature is not checked yet.
type SignedMembership struct {
	Network NetworkID
	Device  vl1.Address
	Issued  int64 // ms
	Latest  int64 // ms: [Membership.Renewed] if the certificate has it, else Issued

	tuples    []byte
	signature vl1.Signature
}

// DecodeMembership reads the certificate of membership at the start of b. It reports false if there is none. The result refers to b.
func DecodeMembership(b []byte) (m SignedMembership, ok bool) {
	const header = 3
	if len(b) < header || b[0] != 1 {
		return m, false
	}
	end := header + tupleLen*int(binary.BigEndian.Uint16(b[1:]))
	if len(b) < end+vl1.AddressLen+len(m.signature) {
		return m, false
	}
	m.tuples, m.signature = b[header:end], vl1.Signature(b[end+vl1.AddressLen:])
	for at := end - tupleLen; at >= header; at -= tupleLen { // backwards, because the first tuple with an ID counts
		switch value := binary.BigEndian.Uint64(b[at+8:]); binary.BigEndian.Uint64(b[at:]) {
		case qualifierTime:
			m.Issued, m.Latest = int64(value), max(m.Latest, int64(value))
		case qualifierNetwork:
			m.Network = NetworkID(value)
		case qualifierDevice:
			m.Device = vl1.Address(value)
		}
	}
	return m, true
}

// SignedBy reports whether the certificate has the signature of a controller.
func (m *SignedMembership) SignedBy(controller *vl1.PublicKey) bool {
	return controller.Verify(m.tuples, &m.signature)
}

// Fingerprint is the hash by which certificates of membership name an identity.
func Fingerprint(id *vl1.Identity) [48]byte {
	var b [vl1.AddressLen + vl1.PublicKeyLen]byte
	id.Address.Put(b[:])
	copy(b[vl1.AddressLen:], id.Key[:])
	return sha512.Sum384(b[:])
}

// Capability is a set of rules that a device may use in addition to those of the network.
type Capability struct {
	ID    uint32
	Rules []byte // as [AppendRules] makes them
	Count int    // number of rules, at most MaxCapabilityRules
}

// Issue holds the network, issue time and holder of a credential.
type Issue struct {
	Network NetworkID
	Time    int64 // ms
	Device  vl1.Address
}

// AppendCapability appends a signed capability:
//
//	0      8   network
//	8      8   time of issue
//	16     4   ID
//	20     2   number of rules
//	22     X   rules
//	22+X   1   longest chain of holders, 1
//	23+X   5   holder, 5 signer, 3 type and length of the signature, 96 signature
//	132+X  5   0: end of the chain
//	137+X  2   0: no more fields
func AppendCapability(b []byte, is *Issue, c *Capability, signer Signer) []byte {
	start := len(b)
	b = appendIssue(b, is)
	b = binary.BigEndian.AppendUint32(b, c.ID)
	b = binary.BigEndian.AppendUint16(b, uint16(c.Count))
	b = append(append(b, c.Rules...), 1)
	sig := signFramed(signer, b[start:])
	b = is.Network.Controller().Append(is.Device.Append(b))
	b = appendSignature(b, &sig)
	return append(b, 0, 0, 0, 0, 0, 0, 0)
}

// Tag is a number of a device that rules can compare with that of another.
type Tag struct{ ID, Value uint32 }

// AppendTag appends a signed tag, 135 bytes:
//
//	0   8   network
//	8   8   time of issue
//	16  4   ID
//	20  4   value
//	24  5   device
//	29  5   signer, 3 type and length of the signature, 96 signature
//	133 2   0: no more fields
func AppendTag(b []byte, is *Issue, t Tag, signer Signer) []byte {
	start := len(b)
	b = appendIssue(b, is)
	b = binary.BigEndian.AppendUint32(b, t.ID)
	b = binary.BigEndian.AppendUint32(b, t.Value)
	return signEnd(b, start, is, signer)
}

// AppendOwnership appends a signed certificate that the IPs belong to the device; at most [MaxThings]. Certificates of one
// device need different IDs.
//
//	0      8   network
//	8      8   time of issue
//	16     8   flags, 0
//	24     4   ID
//	28     2   number of things k
//	30     17k things: type (2: IPv4, 3: IPv6), value (16, filled up with zeros)
//	30+17k 5   device
//	35+17k 5   signer, 3 type and length of the signature, 96 signature
//	139+17k 2  0: no more fields
func AppendOwnership(b []byte, is *Issue, id uint32, ips []netip.Addr, signer Signer) []byte {
	b = slices.Grow(b, 141+17*len(ips))
	start := len(b)
	b = appendIssue(b, is)
	b = append(b, 0, 0, 0, 0, 0, 0, 0, 0)
	b = binary.BigEndian.AppendUint32(b, id)
	b = binary.BigEndian.AppendUint16(b, uint16(len(ips)))
	for _, ip := range ips {
		var value [16]byte
		kind := byte(3)
		if ip.Is4() {
			kind = 2
		}
		copy(value[:], ip.AsSlice())
		b = append(append(b, kind), value[:]...)
	}
	return signEnd(b, start, is, signer)
}

// Revocation voids a device's certificates of membership that were issued at or before Threshold.
type Revocation struct {
	ID        uint32 // random
	Network   NetworkID
	Device    vl1.Address
	Threshold int64 // ms
	Spread    bool  // devices pass it on to all others that they know
}

// AppendRevocation appends a signed revocation:
//
//	0   4   0
//	4   4   ID
//	8   8   network
//	16  8   0: it is about the certificate of membership
//	24  8   threshold
//	32  8   flags, 1: pass it on
//	40  5   device
//	45  5   signer
//	50  1   kind of credential, 1: membership
//	51  3   type and length of the signature, 96 signature
//	150 2   0: no more fields
func AppendRevocation(b []byte, r *Revocation, signer Signer) []byte {
	start := len(b)
	b = binary.BigEndian.AppendUint64(b, uint64(r.ID))
	b = binary.BigEndian.AppendUint64(b, uint64(r.Network))
	b = binary.BigEndian.AppendUint64(b, 0)
	b = binary.BigEndian.AppendUint64(b, uint64(r.Threshold))
	flags := uint64(0)
	if r.Spread {
		flags = 1
	}
	b = binary.BigEndian.AppendUint64(b, flags)
	b = r.Network.Controller().Append(r.Device.Append(b))
	b = append(b, 1)
	sig := signFramed(signer, b[start:])
	return append(appendSignature(b, &sig), 0, 0)
}

func appendIssue(b []byte, is *Issue) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(is.Network))
	return binary.BigEndian.AppendUint64(b, uint64(is.Time))
}

// signEnd completes the credential that begins at start: it appends device, signer, signature and the end marker.
func signEnd(b []byte, start int, is *Issue, signer Signer) []byte {
	b = is.Network.Controller().Append(is.Device.Append(b))
	sig := signFramed(signer, b[start:])
	return append(appendSignature(b, &sig), 0, 0)
}

func appendSignature(b []byte, sig *vl1.Signature) []byte {
	return append(append(b, 1, 0, vl1.SignatureLen), sig[:]...)
}

// signFramed signs a credential in the form that clients verify: followed by an empty field list, and enclosed in eight 0x7f bytes on each
// side.
func signFramed(signer Signer, b []byte) vl1.Signature {
	const frame = "\x7f\x7f\x7f\x7f\x7f\x7f\x7f\x7f"
	msg := make([]byte, 0, len(b)+18)
	msg = append(append(msg, frame...), b...)
	return signer.Sign(append(append(msg, 0, 0), frame...))
}
