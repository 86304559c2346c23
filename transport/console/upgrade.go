package console

import (
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

// upgradeData is what the members run, and how far the last operation is.
type upgradeData struct {
	Operation  *admin.Operation
	Steps      []admin.OperationLine // of that operation
	Members    []upgradeRow
	Begun      int      // members that have begun their turn in it; they all stay on trial until its end
	Roots      []string // what the other roots of the planet run
	Level      int      // the feature level in use
	Understood int      // the highest one that all members support
}

type upgradeRow struct {
	admin.Member
	Program admin.MemberProgram // empty if the member reports none
}

type upgradeSource interface {
	admin.Upgrades
	admin.Operations
	admin.Settings
}

// upgradeProgress is the page to watch an upgrade. Only rootctl begins one, because it signs the program.
func upgradeProgress() *page {
	return &page{
		path: "/upgrade", template: "upgrade.html", title: "Upgrade", tab: clusterTab, every: 3 * time.Second, show: showUpgrade,
		manual: "upgrades.md",
	}
}

func showUpgrade(q *request) (any, error) {
	source, err := optional[upgradeSource](q)
	if err != nil {
		return nil, err
	}
	ctx := q.Context()
	members, membersErr := q.Members(ctx)
	operation, operationErr := source.Operation(ctx)
	settings, settingsErr := source.Settings(ctx)
	programs, err := source.UpgradeStatus(ctx)
	if errors.Is(err, admin.ErrNotFound) { // this member cannot replace itself
		programs, err = new(admin.UpgradeStatus), nil
	}
	if err := errors.Join(membersErr, operationErr, settingsErr, err); err != nil {
		return nil, err
	}
	d := newUpgradeData(members.Members, operation, programs)
	if at := slices.IndexFunc(settings, func(s admin.Setting) bool { return s.Key == "feature_level" }); at >= 0 {
		d.Level, err = strconv.Atoi(settings[at].Value)
	}
	return d, err
}

func newUpgradeData(members []admin.Member, operation *admin.Operation, programs *admin.UpgradeStatus) *upgradeData {
	d := &upgradeData{Operation: operation, Roots: programs.Roots}
	for _, l := range operation.History {
		if l.ID == operation.ID && !l.IsBookkeeping() {
			d.Steps = append(d.Steps, l)
		}
	}
	for i := range members {
		row := upgradeRow{Member: members[i]}
		if at := slices.IndexFunc(programs.Members, func(p admin.MemberProgram) bool { return p.Name == row.Name }); at >= 0 {
			row.Program = programs.Members[at]
		}
		if turn := row.Program.Turn; turn != nil && turn.Operation == operation.ID {
			d.Begun++
		}
		if i == 0 || int(row.Feature) < d.Understood {
			d.Understood = int(row.Feature)
		}
		d.Members = append(d.Members, row)
	}
	return d
}
