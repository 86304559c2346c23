package devicetable

import (
	"fmt"
	"strings"
	"testing"
)

const (
	annID = "8056c2e21c000001-0012345678"
	bobID = "8056c2e21c000001-8a1b2c3d4e"
)

var centralTables = map[string]struct{ file, access, first string }{
	"the manual, with jq": {
		`"` + annID + `",1760000000000,"198.51.100.7",,"ann"` + "\n" + `"` + bobID + `",0,,,""` + "\n", "stays stays", "ann []  ",
	},
	"the manual, with PowerShell": {
		"id,lastSeen,physicalAddress,ipAssignment,name\n" + annID + ",1,198.51.100.7,10.1.0.5,ann\n", "stays", "ann [10.1.0.5]  ",
	},
	"lists as JSON": {
		"id,name,config.authorized,config.ipAssignments,config.tags,config.capabilities\n" +
			annID + `,ann,true,"[""10.1.0.5"",""fd00::5""]","[[1,2],[3,false]]","[7,8]"` + "\n" + bobID + ",,false,[],[],[]\n",
		"in out", "ann [10.1.0.5 fd00::5] 1=2 7 8",
	},
	"lists of Python": {
		"nodeId,name,config.authorized,config.ipAssignments,config.tags,config.capabilities\n0012345678,ann,True,['10.1.0.5'],[],[]\n",
		"in", "ann [10.1.0.5] none none",
	},
	"a column for each item": {
		"id;name;config/authorized;config/ipAssignments/0;config/ipAssignments/1;config/tags/0/0;config/tags/0/1;" +
			"config/tags/1/0;config/tags/1/1;config/capabilities/0\n" + annID + ";ann;TRUE;10.1.0.5;10.1.0.6;1;;3;4;7\n" + bobID + ";;FALSE;;;;;;;\n",
		"in out", "ann [10.1.0.5 10.1.0.6] 3=4 7",
	},
	"the new API": {
		"deviceId,name,status,ipv4Assignments/0\n0012345678,ann,authorized,10.1.0.5\n8a1b2c3d4e,,rejected,\n8a1b2c3d4f,,not_authorized,\n",
		"in out out", "ann [10.1.0.5]  ",
	},
	"config in one cell": {"nodeId,name,config\n0012345678,ann,@{activeBridge=False; authorized=False}\n", "stays", "ann []  "},
	"two networks":       {"id,authorized\n" + annID + ",yes\n8056c2e21c000002-8a1b2c3d4e,yes\n", "refused", ""},
	"lost lists":         {"id,config.authorized,config.tags\n" + annID + ",True,System.Object[]\n", "refused", ""},
	"half a tag":         {"id,config.authorized,config.tags\n" + annID + ",true,[1]\n", "refused", ""},
	"another's identity": {"id,config.authorized,config.identity\n" + annID + ",true,8a1b2c3d4e:0:" + strings.Repeat("ab", 64), "refused", ""},
}

func TestTablesOfCentral(t *testing.T) {
	for name, c := range centralTables {
		if got := outcome(c.file); got != c.access {
			t.Errorf("%s: the devices are %q, want %q", name, got, c.access)
			continue
		}
		if c.first == "" {
			continue
		}
		table, _ := Read([]byte(c.file))
		row := table.Rows[0]
		if got := fmt.Sprintf("%s %v %s %s", row.Name, row.IPs, row.Tags, row.Capabilities); got != c.first || row.Address != 0x12345678 {
			t.Errorf("%s: device %s has %q, want %q", name, row.Address, got, c.first)
		}
		if warns := strings.Contains(fmt.Sprint(table.Warnings), "authorizes no device"); warns != strings.HasPrefix(c.access, "stays") {
			t.Errorf("%s: warnings %q", name, table.Warnings)
		}
	}
}

// FuzzTableOfCentral: a table with the ID of a member never authorizes by default.
func FuzzTableOfCentral(f *testing.F) {
	for _, c := range centralTables {
		f.Add(c.file)
	}
	f.Fuzz(func(t *testing.T, file string) {
		table, err := Read([]byte("id,name\n" + annID + ",ann\n" + file))
		if err == nil && !table.HasAuthorized {
			t.Errorf("all are authorized: %+v", table.Rows)
		}
		_, _ = Read([]byte(file))
	})
}
