// Package partner connects a cluster with its partner, the second cluster of its planet.
//
// The two share no certificate authority. Each knows the identity of the other's root, and a member proves its own by a signature over the
// TLS connection to the other's cluster port. Over that connection, HTTP carries all that they tell each other:
//
//	POST /report                    the health, the members and the planet of the sender; the answer is the same of the receiver
//	GET, PUT, DELETE /{shelf}/NAME  the sender's backups, which the receiver holds but cannot read
//	GET /partner-alive              whether the receiver's partner answers it, before a machine restores that cluster
//	GET /upgrade/…                  the state of an upgrade, and its signed programs: see package upgrade
//
// So a partner can make a cluster note its addresses, take a planet with a valid signature, and hold files. It cannot propose anything.
//
// A machine that restores a lost cluster has no identity yet. It proves that it has a key of the backups, and may then read them.
//
// Each root signs a voucher for its partner. A cluster that was restored from an archive without the partner takes it back when it sees
// its own signature.
package partner
