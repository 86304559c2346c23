package rootctl

import (
	"github.com/rootd/rootd/transport/admin"
)

// listedRecords is how many records the plan of a restore prints.
const listedRecords = 20

// printRecordsDiff prints the first differences of records. more says how to see the others. d may be nil.
func (e *env) printRecordsDiff(d *admin.RecordsDiff, most int, sides columns, more string) {
	if d.Len() == 0 {
		return
	}
	listed := d.Listed[:min(len(d.Listed), most)]
	e.printf("\n")
	t := newTable(e.stdout, "RECORD", "", sides.old, sides.next)
	for _, r := range listed {
		if r.What == admin.RecordStays {
			t.row(r.Name, "stays", orDash(r.Old), "(in the backup: "+orDash(r.New)+")")
		} else {
			t.row(r.Name, r.What, orDash(r.Old), orDash(r.New))
		}
	}
	t.flush()
	if left := d.Len() - len(listed); left > 0 {
		e.printf("and %s more; %s\n", count(left), more)
	}
}

// printRestoredRecords prints what a restore does with records. d may be nil.
func (e *env) printRestoredRecords(d *admin.RecordsDiff) {
	if d != nil {
		e.printRecordsDiff(d, listedRecords, nowAndAfter, "-o json lists up to 1,000")
		e.printOpenings(d.Openings)
	}
}
