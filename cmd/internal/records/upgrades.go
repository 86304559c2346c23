package records

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// UpgradeKeys has what each member reports about its keys for upgrades, by its ID. No member trusts a key because it is here.
var UpgradeKeys = declare(Bookkeeping, Collection[MemberKeys]{
	Name: "upgrade.keys", Noun: "report of the keys for upgrades", Level: fsm.RecordsLevel, Limit: 4096,
})

// MemberKeys is a record of [UpgradeKeys].
type MemberKeys struct {
	Row
	Member    string `json:"member"`               // its name
	File      string `json:"file"`                 // its upgrade.pub
	HasSecret bool   `json:"has_secret,omitempty"` // its machine has a key that signs programs
}

// ClusterProgram is the program of the last upgrade, for members that join later.
var ClusterProgram = declareSingle(Bookkeeping, Collection[Program]{
	Name: "upgrade.program", Noun: "program of the cluster", Level: fsm.RecordsLevel,
})

// Program is a version of rootd, with its signed files.
type Program struct {
	Version string              `json:"version"`
	Files   []admin.ProgramFile `json:"files"`
}
