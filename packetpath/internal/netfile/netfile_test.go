package netfile

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"
	"pgregory.net/rapid"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl2"
)

func TestEveryTextSurvives(t *testing.T) {
	awkward := rapid.StringOf(rapid.RuneFrom([]rune("a'\"\\\n\r\t\x00\x7f \ufeff\u0085\u2028")))
	rapid.Check(t, func(t *rapid.T) {
		want := rapid.OneOf(awkward, rapid.String()).Draw(t, "text")
		file, err := input.Text([]byte("key = " + quote(want)))
		var got struct{ Key string }
		if err == nil {
			_, err = toml.Decode(file, &got)
		}
		if err != nil || got.Key != want {
			t.Fatalf("%q was written as %s and read as %q, %v", want, file, got.Key, err)
		}
	})
}

// TestCompiledRulesBecomeText has every action and match of the language.
func TestCompiledRulesBecomeText(t *testing.T) {
	c, err := admin.ParseRules([]byte(`
		tag role id 1 enum 1 person flag 3 big flag 4,5 both default person; tag bare id 2;
		cap admin id 7 default accept dport 22;;
		tee 128 8a1b2c3d4e ztsrc 77aa00bb11 or not ztdest 0000000001;
		watch -1 8a1b2c3d4e vlan 5 and vlanpcp 3 and vlandei 1;
		redirect 8a1b2c3d4e macsrc 02:00:00:00:00:01 and macdest 02:00:00:00:00:02;
		break ipsrc 10.1.2.3/16 and ipdest fd00::/8 and iptos 0xfc 8-16 and ipprotocol udp or ipprotocol 99 or ipprotocol icmp4;
		drop icmp 8 -1 or icmp 3 4 or sport 1-1023 or chr tcp_syn,inbound,9 or framesize 64-1500 or random 0.1 or random 1 or random 0;
		drop tand role 1 or tor role 1 or txor bare 2 or tdiff 9 0 or teq role person or tseq role 1 or treq role 1 or ethertype 0x1234;
		accept;`))
	if err != nil {
		t.Fatal(err)
	}
	n := &admin.Network{NetworkSettings: c.NetworkSettings}
	n.RulesSource = ""
	if text := AsWritten(n).RulesSource; !strings.HasPrefix(text, "tag role\n") || !strings.Contains(text, "random 0.1 ") {
		t.Errorf("the rules became:\n%s\nfrom the text:\n%s", text, decompile(n))
	}
}

func TestOtherRulesBecomeJSON(t *testing.T) {
	n := defaults()
	n.Rules = []vl2.Rule{{Type: vl2.MatchInteger, From: 1, To: 2, Bits: 8}, {Type: vl2.ActionAccept}}
	read := defaults()
	err := setRules(read, AsWritten(n).RulesSource)
	if err != nil || !bytes.Equal(vl2.AppendRules(nil, read.Rules), vl2.AppendRules(nil, n.Rules)) {
		t.Errorf("%s was read as %+v, %v", AsWritten(n).RulesSource, read.Rules, err)
	}
}

// FuzzFile: whatever is accepted can be written and read again.
func FuzzFile(f *testing.F) {
	f.Add([]byte(`name = "a"
routes = ["10.1.0.0/24"]
rules = "tag t id 1 enum 2 b; cap c id 1 accept;; accept;"
records = ["a A 10.1.0.1"]
tests = ["a reaches b on icmp"]
extra = '{"a": 1}'
services.web = {forwards = "80=a:81/tcp"}
[devices.8a1b2c3d4e]
tags = ["t=b"]
capabilities = "c"`))
	merge := func(b []byte) (*Merged, error) {
		file, err := Parse(b, 1)
		if err != nil {
			return nil, err
		}
		n := defaults()
		n.ID = 1<<24 | 1
		return file.Merge(n, slices.Values([]*admin.Device{}), false)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := merge(b)
		if err != nil {
			return
		}
		var devices []*admin.Device
		for i := range m.Devices {
			devices = append(devices, &m.Devices[i].Device)
		}
		text := Format(m.Network, slices.Values(devices), 1)
		if again, err := merge([]byte(text)); err != nil || len(again.Devices) != len(devices) {
			t.Errorf("%v\n%s", err, text)
		}
	})
}
