package devicetable

import (
	"fmt"
	"strings"
	"testing"
)

// outcome returns what a table does with each of its devices, or "refused".
func outcome(file string) string {
	table, err := Read([]byte(file))
	if err != nil || len(table.Mistakes) > 0 {
		return "refused"
	}
	var all []string
	for _, row := range table.Rows {
		if !table.HasAuthorized {
			row.Authorized = Yes
		}
		all = append(all, [...]string{Empty: "stays", Yes: "in", No: "out"}[row.Authorized])
	}
	return strings.Join(all, " ")
}

// TestRefusalsAreNotSkipped: a column that may say who is refused is read, or the table is refused.
func TestRefusalsAreNotSkipped(t *testing.T) {
	for want, tables := range map[string][][3]string{ // the header, and the cells of two devices
		"in out": {
			{"config.authorized", "true", "false"},
			{"config/authorized", "TRUE", "FALSE"},
			{"Authorization", "yes", "no"},
			{"authorized", "Authorized", "Not authorized"},
			{"authorized", "AUTHORIZED", "NOT_AUTHORIZED"},
			{"approved", "approved", "rejected"},
			{"authorized,Status", "yes,offline", "no,revoked"},
			{"authorized,notes", "yes,replaces the stolen one", "no,stolen"},
			{"config.authorized,hidden,config.lastDeauthorizedTime,config.ssoExempt", "true,false,1700000000000,true", "false,true,0,false"},
		},
		"in stays": {{"authorized", "yes", "pending"}, {"authorized", "yes", ""}},
		"in in": {
			{"Status", "online", "Offline"},
			{"Status", "Authorized", "active"},
			{"Online", "true", "false"},
			{"Owner,Authorized by,Author", "Ann,Bo,Cy", "Blockhaus,,Di"},
			{"Floor", "1", "2"},
			{"notes", "", "in the lobby"},
			{"Revoked on", "", "-"},
		},
		"refused": {
			{"Status", "Authorized", "Not authorized"},
			{"Status", "Authorized", ""},
			{"State", "active", "left the company"},
			{"Access", "granted", "none"},
			{"Permission", "yes", "never"},
			{"member.is_authorized", "1", "0"},
			{"Active", "yes", "no"},
			{"Is blocked?", "no", "yes"},
			{"Revoked on", "", "2026-05-01"},
			{"Valid until", "", "2020-01-01"},
			{"Gesperrt", "nein", "ja"},
			{"Godkänd", "x", ""},
			{"許可", "TRUE", "FALSE"},
			{"OK?", "✓", "✗"},
			{"", "", "no"},
			{"notes", "", "STOLEN in May"},
			{"notes", "", "do not authorize"},
			{"Bemerkung", "", "gesperrt"},
			{"authorized,enabled", "yes,yes", "yes,no"},
			{"authorized,config.authorized", "yes,true", "yes,false"},
			{"authorized,blocked", "yes,no", "yes,yes"},
			{"authorized,Status", "yes,online", "yes,revoked"},
		},
	} {
		for _, c := range tables {
			file := fmt.Sprintf("nodeId,name,%s\n8a1b2c3d4e,laptop,%s\n77aa00bb11,phone,%s\n", c[0], c[1], c[2])
			if got := outcome(file); got != want {
				t.Errorf("%q: %s, want %s", c, got, want)
			}
		}
	}
	for _, file := range []string{"Blocked devices\naddress\n77aa00bb11\n", "address\n8a1b2c3d4e\n# revoked:\n77aa00bb11\n"} {
		if got := outcome(file); got != "refused" {
			t.Errorf("%q: %s", file, got)
		}
	}
}

var lists = []struct {
	line   string
	letsIn bool
	want   string
}{
	{"aa00000001 printer, second floor", true, "aa00000001=printer, second floor"},
	{"aa00000001 stolen", false, "aa00000001=stolen"},
	{"aa00000001, aa00000002;\"1100000003\"", false, "aa00000001= aa00000002= 1100000003="},
	{"aa00000001\u00a0aa00000002 # stolen", false, "aa00000001=stolen aa00000002=stolen"},
	{"aa00000001 # replaces the stolen aa00000002", true, "aa00000001=replaces the stolen aa00000002"},
	{"aa00000001 in network 8056c2e21c000001", true, "aa00000001=in network 8056c2e21c000001"},
	{"aa00000001 laptop, aa00000002 phone", false, "aa00000002 in the note"},
	{"aa00000001 and AA00000002", false, "AA00000002 in the note"},
	{"aa00000001 |aa00000002|", false, "aa00000002 in the note"},
	{"aa00000001,0612345678", true, "0612345678 in the note"},
	{"aa00000001,laptop,false", true, "may say that the device is refused"},
	{"aa00000001  laptop  no", true, "may say that the device is refused"},
	{"aa00000001 deny left in May", true, "may say that the device is refused"},
	{"aa00000001 # Revoked", true, "may say that the device is refused"},
}

// TestRestOfALine: the rest of a line is read, or the list is refused.
func TestRestOfALine(t *testing.T) {
	for _, c := range lists {
		listed, err := ReadList("# devices\n\n"+c.line, c.letsIn)
		var got []string
		for _, l := range listed {
			got = append(got, l.Address.String()+"="+l.Note)
		}
		isRefusal := err != nil && strings.HasPrefix(err.Error(), "line 3: ") && strings.Contains(err.Error(), c.want)
		if strings.Join(got, " ") != c.want && !isRefusal {
			t.Errorf("%q: got %q, %v; want %q", c.line, got, err, c.want)
		}
	}
}

// FuzzReadList checks that no address before a # is passed over.
func FuzzReadList(f *testing.F) {
	for _, c := range lists {
		f.Add(c.line, c.letsIn)
	}
	f.Fuzz(func(t *testing.T, text string, letsIn bool) {
		listed, err := ReadList(text, letsIn)
		want := 0
		for line := range strings.Lines(text) {
			line, _, _ = strings.Cut(line, "#")
			for _, word := range strings.FieldsFunc(line, separates) {
				if len(word) == 10 && hexadecimal.MatchString(word) {
					want++
				}
			}
		}
		if err == nil && len(listed) < want {
			t.Errorf("%q has %d addresses, got %v", text, want, listed)
		}
	})
}
