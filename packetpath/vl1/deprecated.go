// Package vl1 is the former import path of the ZeroTier protocol. Its types are aliases, so a program may use both paths.
//
// Deprecated: Import github.com/rootd/rootd/transport/vl1.
package vl1

import (
	"crypto/ecdh"
	"net/netip"

	"github.com/rootd/rootd/transport/vl1"
)

// Types that have moved.
type (
	Address              = vl1.Address
	AddressList          = vl1.AddressList
	Assembler            = vl1.Assembler
	DirectPath           = vl1.DirectPath
	ErrorCode            = vl1.ErrorCode
	ErrorMessage         = vl1.ErrorMessage
	Fragment             = vl1.Fragment
	Frame                = vl1.Frame
	Gather               = vl1.Gather
	Group                = vl1.Group
	GroupList            = vl1.GroupList
	Hasher               = vl1.Hasher
	Hello                = vl1.Hello
	Identity             = vl1.Identity
	Key                  = vl1.Key
	NetworkConfigRequest = vl1.NetworkConfigRequest
	OKGather             = vl1.OKGather
	OKHello              = vl1.OKHello
	Packet               = vl1.Packet
	PathFlags            = vl1.PathFlags
	PublicKey            = vl1.PublicKey
	Rendezvous           = vl1.Rendezvous
	Root                 = vl1.Root
	Scope                = vl1.Scope
	SecretIdentity       = vl1.SecretIdentity
	Signature            = vl1.Signature
	SigningKey           = vl1.SigningKey
	Suite                = vl1.Suite
	Verb                 = vl1.Verb
	World                = vl1.World
	WorldStamp           = vl1.WorldStamp
	WorldType            = vl1.WorldType
)

// Constants that have moved.
const (
	AddressLen               = vl1.AddressLen
	ErrorAccessDenied        = vl1.ErrorAccessDenied
	ErrorBadProtocol         = vl1.ErrorBadProtocol
	ErrorIdentityCollision   = vl1.ErrorIdentityCollision
	ErrorInvalidRequest      = vl1.ErrorInvalidRequest
	ErrorNeedMembership      = vl1.ErrorNeedMembership
	ErrorNeedsAuthentication = vl1.ErrorNeedsAuthentication
	ErrorNotFound            = vl1.ErrorNotFound
	ErrorUnsupported         = vl1.ErrorUnsupported
	ErrorUnwantedMulticast   = vl1.ErrorUnwantedMulticast
	FragmentHeaderLen        = vl1.FragmentHeaderLen
	HeaderLen                = vl1.HeaderLen
	IdentityLen              = vl1.IdentityLen
	MTU                      = vl1.MTU
	MaxEndpoints             = vl1.MaxEndpoints
	MaxHelloMoons            = vl1.MaxHelloMoons
	MaxPacket                = vl1.MaxPacket
	MaxPieces                = vl1.MaxPieces
	MaxRoots                 = vl1.MaxRoots
	MinDatagram              = vl1.MinDatagram
	MinProtocol              = vl1.MinProtocol
	NumVerbs                 = vl1.NumVerbs
	PathForget               = vl1.PathForget
	PathRedirect             = vl1.PathRedirect
	PublicKeyLen             = vl1.PublicKeyLen
	ScopeGlobal              = vl1.ScopeGlobal
	ScopeLinkLocal           = vl1.ScopeLinkLocal
	ScopeLoopback            = vl1.ScopeLoopback
	ScopeMulticast           = vl1.ScopeMulticast
	ScopeNone                = vl1.ScopeNone
	ScopePrivate             = vl1.ScopePrivate
	ScopePseudoPrivate       = vl1.ScopePseudoPrivate
	ScopeShared              = vl1.ScopeShared
	SecretKeyLen             = vl1.SecretKeyLen
	SignatureLen             = vl1.SignatureLen
	SuiteAES                 = vl1.SuiteAES
	SuiteNone                = vl1.SuiteNone
	SuitePoly1305            = vl1.SuitePoly1305
	SuiteSalsa               = vl1.SuiteSalsa
	VerbAck                  = vl1.VerbAck
	VerbEcho                 = vl1.VerbEcho
	VerbError                = vl1.VerbError
	VerbExtFrame             = vl1.VerbExtFrame
	VerbFrame                = vl1.VerbFrame
	VerbHello                = vl1.VerbHello
	VerbMulticastFrame       = vl1.VerbMulticastFrame
	VerbMulticastGather      = vl1.VerbMulticastGather
	VerbMulticastLike        = vl1.VerbMulticastLike
	VerbNetworkConfig        = vl1.VerbNetworkConfig
	VerbNetworkConfigRequest = vl1.VerbNetworkConfigRequest
	VerbNetworkCredentials   = vl1.VerbNetworkCredentials
	VerbNop                  = vl1.VerbNop
	VerbOK                   = vl1.VerbOK
	VerbPathNegotiation      = vl1.VerbPathNegotiation
	VerbPushDirectPaths      = vl1.VerbPushDirectPaths
	VerbQoSMeasurement       = vl1.VerbQoSMeasurement
	VerbRemoteTrace          = vl1.VerbRemoteTrace
	VerbRendezvous           = vl1.VerbRendezvous
	VerbUserMessage          = vl1.VerbUserMessage
	VerbWhois                = vl1.VerbWhois
	WorldIDEarth             = vl1.WorldIDEarth
	WorldIDMars              = vl1.WorldIDMars
	WorldMoon                = vl1.WorldMoon
	WorldNull                = vl1.WorldNull
	WorldPlanet              = vl1.WorldPlanet
)

// Errors that have moved.
var (
	ErrAddress    = vl1.ErrAddress
	ErrCompressed = vl1.ErrCompressed
	ErrEndpoint   = vl1.ErrEndpoint
	ErrFragment   = vl1.ErrFragment
	ErrIdentity   = vl1.ErrIdentity
	ErrMAC        = vl1.ErrMAC
	ErrProtocol   = vl1.ErrProtocol
	ErrShort      = vl1.ErrShort
	ErrSource     = vl1.ErrSource
	ErrSuite      = vl1.ErrSuite
	ErrVerb       = vl1.ErrVerb
	ErrWorld      = vl1.ErrWorld
)

// AddressFrom calls [vl1.AddressFrom].
func AddressFrom(b []byte) Address { return vl1.AddressFrom(b) }

// AppendEndpoint calls [vl1.AppendEndpoint].
func AppendEndpoint(b []byte, ap netip.AddrPort) []byte { return vl1.AppendEndpoint(b, ap) }

// AppendError calls [vl1.AppendError].
func AppendError(p Packet, m *ErrorMessage) Packet { return vl1.AppendError(p, m) }

// AppendFrame calls [vl1.AppendFrame].
func AppendFrame(p Packet, m *Frame) Packet { return vl1.AppendFrame(p, m) }

// AppendHello calls [vl1.AppendHello].
func AppendHello(p Packet, h *Hello, k *Key) Packet { return vl1.AppendHello(p, h, k) }

// AppendMulticastGather calls [vl1.AppendMulticastGather].
func AppendMulticastGather(p Packet, m *Gather) Packet { return vl1.AppendMulticastGather(p, m) }

// AppendMulticastLike calls [vl1.AppendMulticastLike].
func AppendMulticastLike(p Packet, groups ...Group) Packet {
	return vl1.AppendMulticastLike(p, groups...)
}

// AppendNetworkConfigRequest calls [vl1.AppendNetworkConfigRequest].
func AppendNetworkConfigRequest(p Packet, m *NetworkConfigRequest) Packet {
	return vl1.AppendNetworkConfigRequest(p, m)
}

// AppendOK calls [vl1.AppendOK].
func AppendOK(p Packet, inRe Verb, inReID uint64) Packet { return vl1.AppendOK(p, inRe, inReID) }

// AppendOKEcho calls [vl1.AppendOKEcho].
func AppendOKEcho(p Packet, echoID uint64, payload []byte) Packet {
	return vl1.AppendOKEcho(p, echoID, payload)
}

// AppendOKGather calls [vl1.AppendOKGather].
func AppendOKGather(p Packet, gatherID uint64, g Group, total uint32, members []Address) Packet {
	return vl1.AppendOKGather(p, gatherID, g, total, members)
}

// AppendOKHello calls [vl1.AppendOKHello].
func AppendOKHello(p Packet, helloID uint64, m *OKHello) Packet {
	return vl1.AppendOKHello(p, helloID, m)
}

// AppendOKWhois calls [vl1.AppendOKWhois].
func AppendOKWhois(p Packet, whoisID uint64, id *Identity) Packet {
	return vl1.AppendOKWhois(p, whoisID, id)
}

// AppendPushDirectPaths calls [vl1.AppendPushDirectPaths].
func AppendPushDirectPaths(p Packet, paths ...DirectPath) Packet {
	return vl1.AppendPushDirectPaths(p, paths...)
}

// AppendRendezvous calls [vl1.AppendRendezvous].
func AppendRendezvous(p Packet, m Rendezvous) Packet { return vl1.AppendRendezvous(p, m) }

// AppendWhois calls [vl1.AppendWhois].
func AppendWhois(p Packet, addrs ...Address) Packet { return vl1.AppendWhois(p, addrs...) }

// Armor calls [vl1.Armor].
func Armor(p Packet, k *Key, s Suite) { vl1.Armor(p, k, s) }

// ArmorExtended calls [vl1.ArmorExtended].
func ArmorExtended(p Packet, k *Key, root *PublicKey, ephemeral *ecdh.PrivateKey) (Packet, error) {
	return vl1.ArmorExtended(p, k, root, ephemeral)
}

// Compress calls [vl1.Compress].
func Compress(p Packet, scratch []byte) Packet { return vl1.Compress(p, scratch) }

// Dearmor calls [vl1.Dearmor].
func Dearmor(p Packet, k *Key) error { return vl1.Dearmor(p, k) }

// DearmorExtended calls [vl1.DearmorExtended].
func DearmorExtended(p Packet, root *SecretIdentity) (Packet, error) {
	return vl1.DearmorExtended(p, root)
}

// DecodeEndpoint calls [vl1.DecodeEndpoint].
func DecodeEndpoint(b []byte) (netip.AddrPort, int, error) { return vl1.DecodeEndpoint(b) }

// DecodeError calls [vl1.DecodeError].
func DecodeError(p Packet) (ErrorMessage, error) { return vl1.DecodeError(p) }

// DecodeFrame calls [vl1.DecodeFrame].
func DecodeFrame(p Packet) (Frame, error) { return vl1.DecodeFrame(p) }

// DecodeHello calls [vl1.DecodeHello].
func DecodeHello(p Packet, k *Key, h *Hello) error { return vl1.DecodeHello(p, k, h) }

// DecodeIdentity calls [vl1.DecodeIdentity].
func DecodeIdentity(b []byte) (Identity, int, error) { return vl1.DecodeIdentity(b) }

// DecodeMulticastGather calls [vl1.DecodeMulticastGather].
func DecodeMulticastGather(p Packet) (Gather, error) { return vl1.DecodeMulticastGather(p) }

// DecodeMulticastLike calls [vl1.DecodeMulticastLike].
func DecodeMulticastLike(p Packet) (GroupList, error) { return vl1.DecodeMulticastLike(p) }

// DecodeNetworkConfigRequest calls [vl1.DecodeNetworkConfigRequest].
func DecodeNetworkConfigRequest(p Packet) (NetworkConfigRequest, error) {
	return vl1.DecodeNetworkConfigRequest(p)
}

// DecodeOK calls [vl1.DecodeOK].
func DecodeOK(p Packet) (inRe Verb, inReID uint64, body []byte, err error) { return vl1.DecodeOK(p) }

// DecodeOKGather calls [vl1.DecodeOKGather].
func DecodeOKGather(body []byte) (OKGather, error) { return vl1.DecodeOKGather(body) }

// DecodeOKHello calls [vl1.DecodeOKHello].
func DecodeOKHello(body []byte, m *OKHello) error { return vl1.DecodeOKHello(body, m) }

// DecodeOKWhois calls [vl1.DecodeOKWhois].
func DecodeOKWhois(body []byte) (Identity, error) { return vl1.DecodeOKWhois(body) }

// DecodePushDirectPaths calls [vl1.DecodePushDirectPaths].
func DecodePushDirectPaths(p Packet, out []DirectPath) ([]DirectPath, error) {
	return vl1.DecodePushDirectPaths(p, out)
}

// DecodeRendezvous calls [vl1.DecodeRendezvous].
func DecodeRendezvous(p Packet) (Rendezvous, error) { return vl1.DecodeRendezvous(p) }

// DecodeWhois calls [vl1.DecodeWhois].
func DecodeWhois(p Packet) (AddressList, error) { return vl1.DecodeWhois(p) }

// DecodeWorld calls [vl1.DecodeWorld].
func DecodeWorld(b []byte) (*World, int, error) { return vl1.DecodeWorld(b) }

// Decompress calls [vl1.Decompress].
func Decompress(p Packet, dst []byte) (Packet, error) { return vl1.Decompress(p, dst) }

// GenerateSigningKey calls [vl1.GenerateSigningKey].
func GenerateSigningKey() (*SigningKey, error) { return vl1.GenerateSigningKey() }

// Interleave calls [vl1.Interleave].
func Interleave(endpoints []netip.AddrPort) []netip.AddrPort { return vl1.Interleave(endpoints) }

// IsFragment calls [vl1.IsFragment].
func IsFragment(b []byte) bool { return vl1.IsFragment(b) }

// NewAssembler calls [vl1.NewAssembler].
func NewAssembler(n, perSource int) *Assembler { return vl1.NewAssembler(n, perSource) }

// NewHasher calls [vl1.NewHasher].
func NewHasher() *Hasher { return vl1.NewHasher() }

// NewPacket calls [vl1.NewPacket].
func NewPacket(buf []byte, id uint64, dst, src Address, v Verb) Packet {
	return vl1.NewPacket(buf, id, dst, src, v)
}

// ParseAddress calls [vl1.ParseAddress].
func ParseAddress(s string) (Address, error) { return vl1.ParseAddress(s) }

// ParseIdentity calls [vl1.ParseIdentity].
func ParseIdentity(s string) (Identity, error) { return vl1.ParseIdentity(s) }

// ParsePacket calls [vl1.ParsePacket].
func ParsePacket(b []byte) (Packet, error) { return vl1.ParsePacket(b) }

// ParsePublicKey calls [vl1.ParsePublicKey].
func ParsePublicKey(s string) (PublicKey, error) { return vl1.ParsePublicKey(s) }

// ParseSecretIdentity calls [vl1.ParseSecretIdentity].
func ParseSecretIdentity(s string) (*SecretIdentity, error) { return vl1.ParseSecretIdentity(s) }

// ParseSigningKey calls [vl1.ParseSigningKey].
func ParseSigningKey(s string) (*SigningKey, error) { return vl1.ParseSigningKey(s) }

// PeekHello calls [vl1.PeekHello].
func PeekHello(p Packet) (protocol uint8, id Identity, err error) { return vl1.PeekHello(p) }

// ScopeOf calls [vl1.ScopeOf].
func ScopeOf(a netip.Addr) Scope { return vl1.ScopeOf(a) }

// Split calls [vl1.Split].
func Split(p Packet, mtu int, emit func(datagram []byte)) error { return vl1.Split(p, mtu, emit) }

// Limits of the protocol that the new package does not export.
const (
	MaxHops            = 7                                                           // largest hop count that the header can hold
	MaxOKGatherMembers = (MTU - 61) / AddressLen                                     // addresses that fit an answer of one datagram
	MaxWorldLen        = 178 + MaxRoots*(IdentityLen+1+MaxEndpoints*19) + 2 + 0xffff // bytes of the largest world
)

// AESKeys armors packets with suite 3. It is not faster than [Armor] and [Dearmor]: it derives the AES keys for each packet.
type AESKeys struct{ key Key }

// NewAESKeys keeps a copy of the shared key.
func NewAESKeys(k *Key) *AESKeys { return &AESKeys{key: *k} }

// Armor calls [vl1.Armor] with suite 3.
func (a *AESKeys) Armor(p Packet) { vl1.Armor(p, &a.key, SuiteAES) }

// Dearmor calls [vl1.Dearmor] for a packet in suite 3, and returns [ErrSuite] for others.
func (a *AESKeys) Dearmor(p Packet) error {
	if p.Suite() != SuiteAES {
		return ErrSuite
	}
	return vl1.Dearmor(p, &a.key)
}
