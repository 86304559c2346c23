package records

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/join"
)

// Returns has the tokens with which a member may come back after it has lost its data directory. Each member writes its own record.
var Returns = declare(Bookkeeping, Collection[Return]{Name: "returns", Noun: "return of a member", Level: fsm.RecordsLevel, Limit: 1000})

// Return is the record of one member. Its key is the member's name. Keys and secrets are SHA-256 hashes, in hexadecimal.
type Return struct {
	Row
	Holder    string       `json:"holder"`              // the node key of the member
	Successor string       `json:"successor,omitempty"` // the node key of the machine that is taking its place
	Secret    string       `json:"secret,omitempty"`    // of the token in its join.return_file
	JoinToken join.TokenID `json:"join_token,omitzero"` // the token in its settings
}

// RestoreSettings has the members that still run with restore.from. A backup with such a record shows that the setting was left behind.
var RestoreSettings = declare(Bookkeeping, Collection[UsedSettings]{
	Name: "restore.settings", Noun: "restore setting of a member", Level: 6, Limit: 1000,
})

// UsedSettings is the record of one member. Its key is the member's name.
type UsedSettings struct {
	Row
	Digest string `json:"digest"` // of the settings that choose the backup and the moment
}
