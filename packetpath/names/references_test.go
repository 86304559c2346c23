package names

import (
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2/policy"
)

func TestFollowingRename(t *testing.T) {
	for _, c := range []struct{ line, newName, want string }{
		{"files CNAME nas", "Big Disk", "files CNAME big-disk"},
		{"files 60 IN CNAME NAS.home.zt. ; the nas", "disk", "files 60 IN CNAME disk ; the nas"},
		{"@ MX 10 nas", "disk", "@ MX 10 disk"},
		{"_smb._tcp.nas SRV 0 0 445 nas", "disk", "_smb._tcp.nas SRV 0 0 445 disk"},
		{"files CNAME nas", "", "files CNAME 0000000002"},
		{"files CNAME nas", "older", "files CNAME 0000000002"},
		{"files CNAME nas", "files", "files CNAME 0000000002"},
		{"files CNAME nas.example.com.", "disk", "files CNAME nas.example.com."},
		{"files TXT nas", "disk", "files TXT nas"},
	} {
		set, n := networkWithNames(t, "older", c.newName)
		n.Records = []string{c.line}
		if got := FollowingRename(set, n, "nas", set.DeviceOrEmpty(n.ID, 2)); got[0] != c.want {
			t.Errorf("%q after the name %q: %q, want %q", c.line, c.newName, got[0], c.want)
		}
		if got := RecordsLeadTo(n, "NAS"); got != (c.line != c.want) {
			t.Errorf("%q leads to the name: %v", c.line, got)
		}
	}
}

// FuzzCalledLike shows that the index of names has a device under each form that DNS and policies compare.
func FuzzCalledLike(f *testing.F) {
	for _, seed := range []string{
		"nas", "Anna's Laptop", "nas.local", "-.nas.home.zt", "XN--bro-hoa", "büro", "ｎａｓ", "\u212Aiosk", "...", "a" + strings.Repeat(" b", 60),
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if name == "" || (&network.Device{Address: 1, Name: name}).Check() != nil {
			return
		}
		set, n := networkWithNames(t, name)
		for _, form := range []string{spellingOf(name, Domain(n)), policy.Fold(name)} {
			if len(slices.Collect(set.CalledLike(n.ID, form))) != 1 {
				t.Errorf("%q is not found as %q", name, form)
			}
		}
	})
}
