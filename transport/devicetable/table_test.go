package devicetable

import (
	"bytes"
	"encoding/binary"
	"encoding/csv"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

const plain = "address,name,ip\n8a1b2c3d4e,Jörg's laptop,10.20.0.5\n0012345678,printer,\n"

var plainRows = []Row{
	{Address: 0x8a1b2c3d4e, Name: "Jörg's laptop", IPs: []netip.Addr{netip.MustParseAddr("10.20.0.5")}},
	{Address: 0x12345678, Name: "printer"},
}

var withoutNumbers = cmp.Options{cmpopts.EquateComparable(netip.Addr{}), cmpopts.IgnoreFields(Row{}, "Number"), cmpopts.EquateEmpty()}

func inUTF16(text string, order binary.AppendByteOrder) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

func edited(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(plain) }

var variants = map[string]string{
	"plain":                 plain,
	"semicolons":            edited(",", ";"),
	"tabs":                  edited(",", "\t"),
	"Windows":               "\ufeff" + edited("\n", "\r\n"),
	"old Mac":               edited("\n", "\r"),
	"Unicode text of Excel": inUTF16(edited(",", "\t", "\n", "\r\n"), binary.LittleEndian),
	"UTF-16, big-endian":    inUTF16(plain, binary.BigEndian),
	"title":                 "Devices, as of March; by name\n\n" + plain,
	"title like a header":   "Device,Name\nID,17\n" + plain,
	"separator line":        "sep=;\n" + edited(",", ";"),
	"PowerShell":            "#TYPE System.Object\n" + edited("address,name,ip", `"Address","Name","IP"`),
	"other headers":         edited("address,name,ip", "Node ID ,Host-Name (short),IP Address"),
	"blanks":                edited(",", " , ", " l", "\u00a0l", "8a", "\u200b8A"),
	"empty rows":            edited("\n", "\n,,\n  \n"),
	"empty last column":     edited("\n", ",\n"),
	"short row":             edited("printer,\n", "printer"),
	"dash":                  edited("printer,", "printer,-"),
	"decomposed accent":     edited("ö", "o\u0308"),
	"prefix length":         edited(".5", ".5/24"),
	"apostrophe":            edited("0012345678", "'0012345678"),
	"text formula":          edited("0012345678", `"=""0012345678"""`),
	"code fence":            "```csv\n" + plain + "```\n",
	"comments":              plain + "# retired:\n#77aa00bb11,old,\n",
	"twice":                 plain + plain,
	"other order":           "ip,name,address\n10.20.0.5,Jörg's laptop,8a1b2c3d4e\n,printer,0012345678\n",
	"address is a street":   "Device,Address,Node ID,IP\nJörg's laptop,1 Main St,8a1b2c3d4e,10.20.0.5\nprinter,,0012345678,\n",
	"quotes in a room":      edited("ip\n", "ip,room\n", ".5", `.5,27" screen`, "printer,", "printer,,\"first line\nsecond, line\""),
	"code page in a room":   edited("ip\n", "ip,room\n", ".5", ".5,B\xfcro"),
}

func TestVariants(t *testing.T) {
	for name, file := range variants {
		table, err := Read([]byte(file))
		if err != nil {
			t.Errorf("%s: %v", name, err)
		} else if diff := cmp.Diff(plainRows, table.Rows, withoutNumbers); diff != "" || len(table.Mistakes) > 0 {
			t.Errorf("%s: mistakes %v, rows (-want +got):\n%s", name, table.Mistakes, diff)
		}
	}
}

func TestFilesThatAreNotTables(t *testing.T) {
	for file, want := range map[string]string{
		" \n":                                   "the file is empty",
		"PK\x03\x04\x14\x00":                    "workbook",
		`[{"address": "8a1b2c3d4e"}]`:           "JSON",
		"8a1b2c3d4e,laptop\n":                   "put a header",
		"Devices\naddress,name\n":               "no devices below its header in row 2",
		edited("printer", "printer\x00"):        "line 3 has the control character U+0000",
		edited("ip\n", "NAME\n"):                "columns 2 and 3 are both called",
		edited("ip\n", "authorizd\n"):           "every device would be authorized",
		edited("ip\n", "Blocked\n"):             "every device would be authorized",
		inUTF16(plain, binary.BigEndian) + "\n": "truncated",
	} {
		if _, err := Read([]byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Read(%q) returns %v, want an error with %q", file, err, want)
		}
	}
}

func TestEveryBadRowIsNamed(t *testing.T) {
	bad := [][2]string{
		{"1.23E+09", "turned into a number"},
		{"1,23457E+11", "turned into a number"},
		{"1234567890.0", "turned into a number"},
		{"1.234.567.890", "turned into a number"},
		{"123456789000", "turned into a number"},
		{"########", "turned into a number"},
		{"12345678", "lost leading zeros"},
		{"8a1b2c3d4", "9 digits"},
		{"8a1b2c3d4e000001", "ID of a network"},
		{"10.20.0.5", "is an IP address"},
		{"#REF!", "not the address of a device"},
		{"ff00000001", "reserved"},
		{";laptop", "address is missing"},
		{"8a1b2c3d4e;other", "in row 3 too"},
		{"1000000001;B\xfcro", "not UTF-8"},
		{"1000000002;\"two\nlines\"", "line break"},
		{"1000000003;;10.20.0.300", "not an IP address"},
		{"1000000004;;10147120200", "turned into a number"},
		{"1000000005;;;maybe", "not yes or no"},
		{"1000000006;a;b;c;d;e", "6 cells"},
		{`1000000007;"big" one`, "quote"},
		{"1000000008;;;;\"\n1000000009;;;;\"", "closed only in a later row"},
		{"123;;x", `again; "x" is not an IP address`},
		{"100000000a;\"open\n100000000b;swallowed", "quote"},
	}
	file := "Title\nid;name;ip;authorized;notes\n8a1b2c3d4e;good;;;\"a\nb\"\n\n"
	for _, row := range bad {
		file += row[0] + "\n"
	}
	table, err := Read([]byte(file))
	if err != nil || len(table.Rows) != 1 || len(table.Mistakes) != len(bad) {
		t.Fatalf("Read returns %+v, %v; want one good row and %d bad ones", table, err, len(bad))
	}
	for i, m := range table.Mistakes {
		if m.Row != 5+i || !strings.Contains(m.Why, bad[i][1]) {
			t.Errorf("%q: row %d: %s; want row %d and %q", bad[i][0], m.Row, m.Why, 5+i, bad[i][1])
		}
	}
}

func TestSkippedPartsAreNamed(t *testing.T) {
	table, err := Read([]byte("77aa00bb11,early\n" + edited("ip\n", "ip,Room,Authorized by\n")))
	if err != nil {
		t.Fatal(err)
	}
	want := []string{
		"row 1 is not imported, because it is above the header in row 2", `columns that are not imported: "Room", "Authorized by"`,
	}
	if diff := cmp.Diff(want, table.Warnings); diff != "" {
		t.Errorf("warnings (-want +got):\n%s", diff)
	}
}

func TestLongListOfMistakes(t *testing.T) {
	var m Mistakes
	for row := mostCauses + 9; row > 0; row-- {
		if row != mostCauses+2 {
			m.Add(row, fmt.Errorf("cause %d", row))
		}
	}
	text := m.Text()
	if !strings.HasPrefix(text, "row 1: cause 1\n") || !strings.HasSuffix(text, "row 1000: cause 1000\nfurther bad rows: 1001, 1003-1009") {
		t.Errorf("the list begins with %q and ends with %q", text[:30], text[len(text)-70:])
	}
}

func write(t interface{ Fatal(...any) }, devices ...admin.Device) []byte {
	var file bytes.Buffer
	w := NewWriter(&file, new(admin.Network))
	for i := range devices {
		if err := w.Write(&devices[i]); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func TestTextStaysText(t *testing.T) {
	for _, c := range []struct {
		address    vl1.Address
		name, want string
	}{
		{0x8a1b2c3d4e, "laptop", "8a1b2c3d4e,laptop,"},
		{0x1234567890, "=1+1", "1234567890,'=1+1,"},
		{0x0012345678, "007", "'0012345678,'007,"},
		{0x12345678e9, "-", "'12345678e9,'-,"},
		{0x12e4567890, "a;@b", "12e4567890,a;'@b,"},
	} {
		file := write(t, admin.Device{Address: c.address, Name: c.name})
		if _, row, _ := strings.Cut(string(file), "\n"); !strings.HasPrefix(row, c.want) {
			t.Errorf("device %s called %q is written as %q, want %q", c.address, c.name, row, c.want)
		}
	}
}

// TestWrittenTableReadsAgain also checks that no cell is a formula, for a spreadsheet that splits at commas or at semicolons.
func TestWrittenTableReadsAgain(t *testing.T) {
	letters := rapid.OneOf(rapid.RuneFrom([]rune(`=+-@'";,| #.01e`+"\u00a0")), rapid.RuneFrom(nil, unicode.Letter, unicode.Mark))
	rapid.Check(t, func(t *rapid.T) {
		var devices []admin.Device
		var want []Row
		for _, a := range rapid.SliceOfNDistinct(rapid.Uint64Range(1, 0xfeffffffff), 1, 5, rapid.ID).Draw(t, "addresses") {
			d := admin.Device{Address: vl1.Address(a), Waiting: rapid.Bool().Draw(t, "waiting")}
			d.Name, d.Bridge = rapid.StringOfN(letters, 0, 8, -1).Draw(t, "name"), true
			row := Row{Address: d.Address, Name: CleanName(d.Name), Bridge: Yes, NoAutoAssign: No}
			if !d.Waiting {
				d.Authorized, row.Authorized = true, Yes
				d.Addresses = []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, byte(a)}), netip.AddrFrom16([16]byte{0xfd, 15: byte(a)})}
				row.IPs = d.Addresses
			}
			devices, want = append(devices, d), append(want, row)
		}
		file := write(t, devices...)
		table, err := Read(file)
		if err != nil {
			t.Fatalf("Read(%q): %v", file, err)
		}
		if diff := cmp.Diff(want, table.Rows, withoutNumbers); diff != "" {
			t.Errorf("Read(%q): mistakes %v, rows (-written +read):\n%s", file, table.Mistakes, diff)
		}
		rows, _ := csv.NewReader(bytes.NewReader(file)).ReadAll()
		for _, cell := range slices.Concat(append(rows, strings.Split(string(file), ";"))...) {
			if cell = strings.TrimLeft(cell, ` "`); cell != "" && strings.Contains("=+-@", cell[:1]) {
				t.Errorf("%q has the formula %q", file, cell)
			}
		}
	})
}

func FuzzRead(f *testing.F) {
	for _, file := range variants {
		f.Add([]byte(file))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		table, err := Read(file)
		if err != nil {
			return
		}
		seen := map[vl1.Address]bool{}
		for _, row := range table.Rows {
			if row.Address.Reserved() || seen[row.Address] || row.Number < 2 || strings.ContainsFunc(row.Name, unicode.IsControl) {
				t.Errorf("Read(%q) returns the row %+v", file, row)
			}
			seen[row.Address] = true
		}
		if len(table.Rows)+len(table.Mistakes) == 0 || strings.Contains(table.Mistakes.Text(), "\n\n") {
			t.Errorf("Read(%q) returns %+v", file, table)
		}
	})
}
