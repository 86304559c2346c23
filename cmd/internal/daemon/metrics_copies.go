package daemon

import (
	"time"

	"github.com/rootd/rootd/transport/admin"
)

// copyMetrics are the results of the last check of each copy of the backups that this member writes.
func copyMetrics(all *metrics) {
	add := func(name, help string, value func(*admin.BackupCopy) float64) {
		all.add(name, gauge, help, []string{"kind", "copy"}, func(m *member) (samples []sample) {
			for _, c := range m.copies.Copies() {
				samples = append(samples, sample{value: value(&c), labels: []string{c.Kind, c.Where}})
			}
			return samples
		})
	}
	timestamp := func(t time.Time) float64 {
		if t.IsZero() {
			return 0
		}
		return float64(t.UnixMilli()) / 1000
	}
	add("backup_restorable_timestamp_seconds", "Time up to which a copy could be restored at its last good check, in seconds since 1970; 0: none.",
		func(c *admin.BackupCopy) float64 { return timestamp(c.RestorableTo) })
	add("backup_checked_timestamp_seconds", "Time of the last check that found a whole chain in a copy, in seconds since 1970; 0: none.",
		func(c *admin.BackupCopy) float64 { return timestamp(c.Checked) })
	add("backup_survives", "1 if a copy is outside the members, has a full backup, and its holder answers.",
		func(c *admin.BackupCopy) float64 { return yes(c.Survives && !c.Archive.IsZero()) })
	add("backup_changes_bytes", "Size of the changes in a copy.",
		func(c *admin.BackupCopy) float64 { return float64(c.ChangesBytes) })
	add("backup_history_limited", "1 if the limit in bytes has shortened the history in a copy.",
		func(c *admin.BackupCopy) float64 { return yes(c.Limited) })
	add("backup_second_histories", "Other histories of this cluster in a copy that have not ended.", func(c *admin.BackupCopy) (n float64) {
		for _, h := range c.OtherHistories() {
			n += yes(!h.Ended)
		}
		return n
	})
}
