package webport

import (
	"os"
	"path/filepath"
	"testing"
)

const table = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:01BB 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 0 1
   1: 00000000000000000000000000000000:20FB 00000000000000000000000000000000:0000 0A 0:0 00:0 0     0        0 0 1
   2: 0100007F:20FC 0100007F:9C40 01 00000000:00000000 00:00000000 00000000     0        0 0 1
`

func TestLeaveTakesAFreePort(t *testing.T) {
	dir, listeners := t.TempDir(), Listeners{}
	if n, err := Read(dir); n != nil || err != nil {
		t.Fatalf("without a note: %+v, %v", n, err)
	}
	listeners.parse(table)
	if _, err := Leave(dir, listeners); err != nil || !listeners.Has(HTTPS) {
		t.Fatal(err, listeners)
	}
	if n, err := Read(dir); err != nil || n.Port != 8444 { // 8443 listens, and 8444 is only a connection
		t.Errorf("%+v, %v", n, err)
	}
}

func FuzzNoteNeverGivesThePortBack(f *testing.F) {
	for _, seed := range []string{"", `{"port": 443}`, "\ufeff{\"port\": 9443}\r\n", table} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		Listeners{}.parse(text)
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, File), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if n, _ := Read(dir); n == nil || n.Port == HTTPS || n.Port == 0 {
			t.Errorf("note %+v", n)
		}
	})
}
