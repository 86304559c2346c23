package names

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

func networkWithNames(tb testing.TB, names ...string) (*network.Set, *network.Network) {
	tb.Helper()
	n := network.Network{ID: 1<<24 + 1, Name: "home", Records: []string{"www A 10.0.0.1"}}
	w := network.NewWriter(nil)
	err := w.Network(1, 1, &network.Change{Op: network.NetworkCreate, Set: network.NetworkName | network.NetworkRecords, To: n})
	for i := 0; i < len(names) && err == nil; i++ {
		d := network.Device{Network: n.ID, Address: vl1.Address(1 + i), Name: names[i], Authorized: true}
		err = w.Devices(2, 2, network.DeviceChanges{{Set: network.DeviceName | network.DeviceAuthorized, To: d}})
	}
	if err != nil {
		tb.Fatal(err)
	}
	return w.Set(), &n
}

func TestFree(t *testing.T) {
	long := strings.Repeat("ü", 32)
	set, n := networkWithNames(t, "Anna's Laptop", "nas.local", "nas-2", "büro", "🚀", long)
	for wanted, want := range map[string]string{
		"": "", "printer": "printer", "nas.office": "nas.office",
		"annas-laptop": "annas-laptop-2", "NAS": "NAS-3", "nas.home.zt": "nas-3", "xn--bro-hoa": "xn--bro-hoa-2", "🚀": "🚀-2",
		"www": "www-2", "WPAD": "WPAD-2", "wpad.office": "wpad-2", "localhost.": "localhost-2", "a.localhost": "a-2",
		"8a1b2c3d4e": "8a1b2c3d4e-2", "zt-8a1b2c3d4e": "zt-8a1b2c3d4e-2", long: long + "-2",
	} {
		if got, _ := Free(set, n, wanted); got != want {
			t.Errorf("Free(%q) = %q, want %q", wanted, got, want)
		}
	}
}

func FuzzFree(f *testing.F) {
	for _, seed := range []string{"a", ".wpad", "xn--bro-hoa", strings.Repeat("x", 64), strings.Repeat("語", 21)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, wanted string) {
		if wanted == "" || len(wanted) > 64 || (&network.Device{Address: 1, Name: wanted}).Check() != nil {
			return
		}
		set, n := networkWithNames(t, wanted)
		if name, key := Free(set, n, wanted); key == spellingOf(wanted, Domain(n)) || key == "wpad" {
			t.Errorf("beside %q, a device gets %q", wanted, name)
		}
	})
}
