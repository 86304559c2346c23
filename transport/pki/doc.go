// Package pki manages the certificates of members and operators, and the authority (CA) of their cluster. It opens no connections.
//
// An [Authority] signs certificates. A [Keychain] holds this member's certificate and the CAs that it trusts. A [Renewer] replaces the
// certificate before it expires. A [Verifier] checks the certificate of a [Peer]. Any goroutine may use these types. Private keys print as
// "hidden". Only methods with PEM in their name export them.
//
// # Certificates
//
//	subject        CN = name of the member
//	SAN            URI rootd://CLUSTER/member/ID      CLUSTER: 32 hexadecimal digits, ID: decimal, 1 to 65535; or, of a cluster
//	               that was restored, rootd://CLUSTER/epoch/EPOCH/member/ID
//	key            Ed25519, the member's own: it never leaves its machine
//	key usage      digital signature; TLS server and client
//
// The certificate of a CA has the URI rootd://CLUSTER. People and join tokens name it by its [Fingerprint].
//
// Certificates are backdated, so a member whose clock is up to [Backdate] behind accepts them at once. Members go further
// among themselves: see [VerifierOptions.MemberTime].
//
// # Rotation of the CA
//
// A [Bundle] holds all trusted CAs. To replace one, make a new Authority for the same cluster, and give bundle.With(new) to all members.
// When all have it, sign with the new one and let every member renew its certificate. Then give out bundle.Without(old). So no member ever
// meets a peer whose CA it does not know.
package pki
