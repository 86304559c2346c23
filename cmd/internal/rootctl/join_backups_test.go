package rootctl

import (
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func TestStoreDirectoryOfANewMember(t *testing.T) {
	directory, bucket := &admin.BackupStore{Where: "/mnt/backup"}, &admin.BackupStore{Where: "s3://backups/alice"}
	for _, c := range []struct {
		name    string
		backups admin.BackupStatus
		want    string
	}{
		{"a directory", admin.BackupStatus{On: true, Store: directory}, "/mnt/backup"},
		{"a bucket", admin.BackupStatus{On: true, Store: bucket}, ""},
		{"no store", admin.BackupStatus{On: true}, ""},
		{"backups are off", admin.BackupStatus{Store: directory}, ""},
	} {
		if got := storeDirectory(&c.backups); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
