package join

// Code is the machine-readable reason for a refusal. Values are never reused.
type Code string

// Codes of a [Refusal].
const (
	CodeToken        Code = "token"         // unknown, revoked or a wrong secret; the machine does not learn which
	CodeTokenExpired Code = "token_expired" // the token has expired
	CodeTokenUsed    Code = "token_used"    // a machine with another key has used the token
	CodeCluster      Code = "cluster"       // the token or the data directory belongs to another cluster
	CodeVersion      Code = "version"       // the software is too old or too new
	CodeClock        Code = "clock"         // the clocks differ by more than [MaxClockSkew]
	CodeName         Code = "name"          // the name is in use or invalid
	CodeAddress      Code = "address"       // the cluster address is in use or invalid
	CodeEndpoint     Code = "endpoint"      // a public endpoint is in use or invalid
	CodeUnreachable  Code = "unreachable"   // other members did not reach a public endpoint or the cluster address
	CodeRemoved      Code = "removed"       // the key belongs to a removed member
	CodeUnavailable  Code = "unavailable"   // temporarily impossible, for example without a leader
	CodeInternal     Code = "internal"      // an error of the member; see its log
	CodeRequest      Code = "request"       // the request is invalid
)

// Refusal is the reason why a machine cannot join, with a hint. It is sent to the machine.
type Refusal struct {
	Code Code   `json:"code"`
	Why  string `json:"why"`            // the reason
	Way  string `json:"hint,omitempty"` // a hint; may be empty
	// Forceable means that the operator can override the refusal.
	Forceable bool `json:"forceable,omitempty"`
	// Known means that the log has a member with this machine's key, so the machine must keep the key.
	Known bool `json:"known,omitempty"`

	cause  error // local error; nil: a member refused
	local  bool  // detected by this machine; the request may succeed at another member
	unsure bool  // an earlier member may have admitted this machine
}

// Error returns the reason without the hint.
func (r *Refusal) Error() string { return r.Why }

// Hint returns the hint, or "".
func (r *Refusal) Hint() string { return r.Way }

// Final reports whether a member refused permanently before it wrote anything to the log. Trying again is pointless, and the key can
// be discarded.
func (r *Refusal) Final() bool {
	return !r.local && !r.unsure && !r.Known && r.Code != CodeUnavailable && r.Code != CodeInternal
}

// Unwrap returns the local error, or nil if a member refused.
func (r *Refusal) Unwrap() error { return r.cause }

// Is matches refusals with the same code: errors.Is(err, &Refusal{Code: CodeClock}).
func (r *Refusal) Is(target error) bool {
	t, ok := target.(*Refusal)
	return ok && t.Code == r.Code && t.Why == "" && t.Way == ""
}
