package program

import (
	"fmt"
	"slices"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/problem"
)

// Report is a record of keys, with what has become of its member.
type Report struct {
	*records.MemberKeys
	trust         Trust
	removed, down bool
}

// Reports returns the records of all members, also of removed ones.
func Reports(s *fsm.State) (all []Report) {
	for r := range records.UpgradeKeys.All(records.In(s)) {
		report := Report{MemberKeys: r}
		report.trust, _ = ParseTrust([]byte(r.File)) // a damaged one has no keys
		i := slices.IndexFunc(s.Members, func(m fsm.Member) bool { return fmt.Sprint(m.ID) == r.Key })
		report.removed = i < 0
		report.down = i >= 0 && s.StatusOf(s.Members[i].ID) == fsm.StatusDown
		all = append(all, report)
	}
	return all
}

// lostSecret returns the member that has or had the secret of a key in use, if no member that runs has a secret. Otherwise it returns nil.
func lostSecret(all []Report) (lost *Report) {
	var inUse Keys
	for _, r := range all {
		if r.HasSecret && !r.removed && !r.down {
			return nil
		}
		if !r.removed {
			inUse = inUse.With(r.trust.Keys...)
		}
	}
	for i, r := range all {
		if r.HasSecret && slices.ContainsFunc(r.trust.Keys, inUse.Has) && (lost == nil || !r.removed) {
			lost = &all[i]
		}
	}
	return lost
}

// Obsolete returns the keys of the records of removed members. They stay while they tell of a lost secret, or no other member has one.
func Obsolete(all []Report) (keys []string) {
	if lostSecret(all) != nil || !slices.ContainsFunc(all, func(r Report) bool { return !r.removed }) {
		return nil
	}
	for _, r := range all {
		if r.removed {
			keys = append(keys, r.Key)
		}
	}
	return keys
}

// SecretProblems returns a problem if nobody may be able to sign an upgrade.
func SecretProblems(all []Report) []problem.Problem {
	lost := lostSecret(all)
	if lost == nil {
		return nil
	}
	fix := "rootctl upgrade trust --new on one server, and rootctl upgrade trust KEY on all others"
	if len(lost.trust.Sealed) > 0 {
		fix = "rootctl upgrade trust --recovery-key recovery.key on a server"
	}
	where := "is on server %s, which is down; if it is lost: run %s"
	if lost.removed {
		where = "was on server %s, which is gone: run %s"
	}
	return []problem.Problem{problem.UpgradeKeyLost.Newf(lost.Member, "the key that signs upgrades "+where, lost.Member, fix)}
}

// SpareProblems returns a problem if a member has the secret, and no recovery key would give it back.
func SpareProblems(all []Report) []problem.Problem {
	holder := slices.IndexFunc(all, func(r Report) bool { return r.HasSecret && !r.removed && !r.down })
	if holder < 0 || slices.ContainsFunc(all, func(r Report) bool { return len(r.trust.Sealed) > 0 }) {
		return nil
	}
	const text = "no backup has the key that signs upgrades: on server %s, run rootctl upgrade trust --recovery-key recovery.key"
	return []problem.Problem{problem.UpgradeKeyUnsaved.Newf("", text, all[holder].Member)}
}

// LoggedTrust returns the keys that the members of a cluster report, and the spares of all records.
func LoggedTrust(s *fsm.State) (trust Trust) {
	all := Reports(s)
	noneIsLeft := !slices.ContainsFunc(all, func(r Report) bool { return !r.removed }) // right after a restore
	for _, r := range all {
		if r.removed && !noneIsLeft {
			r.trust.Keys = nil
		}
		trust = trust.With(r.trust)
	}
	return trust
}
