package console

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

const policyExamples = `
# To limit that, replace the sentence above with some like these.
# Everything that no sentence allows is dropped.
#
# everybody reaches their own devices
# staff reach nas on https, smb
# ann@example.net reaches everybody on ssh
# guests reach internet
# staff reach 192.168.1.0/24
`

var plainWord = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]*$`)

// policyDraft returns the text that the editor offers for a network whose rules nobody has written: a policy under which all devices
// still reach each other, with examples. It returns "" for any other network, whose rules must not be replaced by accident.
func policyDraft(n *admin.Network) string {
	hasDefaultRules := bytes.Equal(vl2.AppendRules(nil, n.Rules), vl2.AppendRules(nil, vl2.DefaultRules()))
	if n.Policy != "" || n.RulesSource != "" || len(n.Capabilities) > 0 || !hasDefaultRules {
		return ""
	}
	declarations, ok := tagDeclarations(n.Tags)
	if !ok {
		return ""
	}
	targets := []string{"everybody"}
	for i := range n.Services {
		targets = append(targets, "service="+n.Services[i].Name)
	}
	return "# Tags sort devices into groups. Give a device one in the list of devices.\n" + declarations +
		"\n# All devices reach each other.\neverybody reaches " + strings.Join(targets, ", ") + "\n" + routeSentences(n) + policyExamples
}

// tagDeclarations returns the lines that declare the tags of a network, or an example. ok is false if a policy cannot express them.
func tagDeclarations(tags []admin.NetworkTag) (text string, ok bool) {
	if len(tags) == 0 {
		return "tag role is staff or guest or server\n", true
	}
	for _, t := range tags {
		if len(t.Values) == 0 || t.Default != nil || !plainWord.MatchString(t.Name) {
			return "", false
		}
		var names []string
		for _, v := range t.Values {
			names = append(names, v.Name)
		}
		verb, separator := "is", " or "
		if t.Values[0].Flag {
			verb, separator = "has", " and "
		}
		text += fmt.Sprintf("tag %s %s %s\n", t.Name, verb, strings.Join(names, separator))
	}
	return text, true
}

// routeSentences returns the sentences that keep the ranges behind gateways open.
func routeSentences(n *admin.Network) (text string) {
	add := func(target fmt.Stringer, isDefault bool) {
		sentence := "everybody reaches " + target.String() + "\n"
		if isDefault {
			sentence = "everybody reaches internet\n"
		}
		if !strings.Contains(text, sentence) {
			text += sentence
		}
	}
	for _, r := range n.Routes {
		if r.Via.IsValid() {
			add(r.Target, r.Target.Bits() == 0)
		}
	}
	for i := range n.GatewayRoutes {
		add(n.GatewayRoutes[i].Target, n.GatewayRoutes[i].Target.Bits() == 0)
	}
	return text
}
