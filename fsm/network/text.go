package network

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// This file has the texts of the fields in fields.go.

func joinTexts[E any](all []E, separator string, text func(E) string) string {
	texts := make([]string, len(all))
	for i, v := range all {
		texts[i] = text(v)
	}
	return strings.Join(texts, separator)
}

func yesNo(v bool) string {
	if v {
		return "yes"
	}
	return "no"
}

func decimal(n uint32) string { return strconv.FormatUint(uint64(n), 10) }

// timeText formats a time in ms since 1970. It returns "" for 0.
func timeText(ms int64) string {
	if ms == 0 {
		return ""
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04:05 UTC")
}

func ipsText(all []netip.Addr) string { return joinTexts(all, ", ", netip.Addr.String) }

func stateText(d *Device) string {
	switch {
	case d == absentDevice:
		return ""
	case d.Authorized:
		return "authorized"
	case d.Lapsed:
		return "expired"
	case d.ShutOut():
		return "blocked"
	case d.Edited:
		return "prepared"
	}
	return "waiting"
}

func identityText(d *Device) string {
	if !d.HasKey {
		return ""
	}
	return (&vl1.Identity{Address: d.Address, Key: d.Key}).String()
}

func briefIdentity(d *Device) string {
	if !d.HasKey {
		return ""
	}
	return hex.EncodeToString(d.Key[:8]) + "…"
}

func deviceTagsText(d *Device, in *Network) string { return in.heldTagsText(d.Tags) }

func deviceCapabilitiesText(d *Device, in *Network) string {
	return in.heldCapabilitiesText(d.Capabilities)
}

// heldTagsText returns texts such as "group=ops", with numbers for what the rules do not name.
func (n *Network) heldTagsText(held []vl2.Tag) string {
	return joinTexts(held, ", ", func(h vl2.Tag) string {
		i := slices.IndexFunc(n.Tags, func(t Tag) bool { return t.ID == h.ID })
		if i < 0 {
			return decimal(h.ID) + "=" + decimal(h.Value)
		}
		tag, value := n.Tags[i], decimal(h.Value)
		if j := slices.IndexFunc(tag.Values, func(v TagValue) bool { return v.Value == h.Value }); j >= 0 {
			value = tag.Values[j].Name
		}
		return tagName(tag) + "=" + value
	})
}

func (n *Network) heldCapabilitiesText(held []uint32) string {
	return joinTexts(held, ", ", func(id uint32) string {
		if i := slices.IndexFunc(n.Capabilities, func(c Capability) bool { return c.ID == id }); i >= 0 {
			return capabilityName(n.Capabilities[i])
		}
		return decimal(id)
	})
}

func grantsText(d *Device, in *Network) string {
	shown := slices.DeleteFunc(slices.Clone(d.Grants), func(g Grant) bool { return g.Kind == SetByHand && !g.HasRights() })
	return joinTexts(shown, "; ", in.grantText)
}

func briefGrants(d *Device) string {
	access := slices.DeleteFunc(slices.Clone(d.Grants), func(g Grant) bool { return g.Kind == SetByHand })
	return joinTexts(access, ", ", func(g Grant) string { return grantKindText(g.Kind) })
}

func grantKindText(kind GrantKind) string {
	switch kind {
	case SetByHand:
		return "set by hand"
	case FromOperator:
		return "operator"
	case FromInvitation:
		return "invitation"
	case FromSignIn:
		return "sign-in"
	}
	return fmt.Sprintf("kind %d", kind)
}

func (n *Network) grantText(g Grant) string {
	var details []string
	add := func(label, value string) {
		if value != "" {
			details = append(details, label+" "+value)
		}
	}
	add("since", timeText(g.Since))
	add("until", timeText(g.Until))
	add("tags", n.heldTagsText(g.Tags))
	add("capabilities", n.heldCapabilitiesText(g.Capabilities))
	add("groups", strings.Join(g.Groups, ", "))
	add("rule by", g.RuleAuthor)
	if g.Bridge {
		details = append(details, "bridge")
	}
	if g.Ephemeral {
		details = append(details, "ephemeral")
	}
	return withDetails(strings.TrimSpace(grantKindText(g.Kind)+" "+g.From), details)
}

func withDetails(text string, details []string) string {
	if len(details) == 0 {
		return text
	}
	return text + " (" + strings.Join(details, ", ") + ")"
}

func assignText(n *Network) string {
	var kinds []string
	for _, kind := range []struct {
		on   bool
		name string
	}{{n.AssignV4, "IPv4"}, {n.AssignV6, "IPv6"}, {n.RFC4193, "RFC 4193"}, {n.SixPlane, "6PLANE"}} {
		if kind.on {
			kinds = append(kinds, kind.name)
		}
	}
	return strings.Join(kinds, ", ")
}

func routesText(n *Network) string {
	return joinTexts(n.Routes, ", ", func(r vl2.Route) string {
		text := r.Target.String()
		if r.Via.IsValid() {
			text += " via " + r.Via.String()
		}
		if r.Flags != 0 || r.Metric != 0 {
			text += fmt.Sprintf(" (flags %d, metric %d)", r.Flags, r.Metric)
		}
		return text
	})
}

func gatewayRoutesText(n *Network) string {
	return joinTexts(n.GatewayRoutes, ", ", func(r GatewayRoute) string {
		text := r.Target.String() + " through " + joinTexts(r.Through, " or ", vl1.Address.String)
		if len(r.Else) > 0 {
			text += " else " + joinTexts(r.Else, " or ", vl1.Address.String)
		}
		if len(r.For) > 0 {
			text += " for " + strings.Join(r.For, " and ")
		}
		if len(r.LANs) > 0 {
			text += " lan " + joinTexts(r.LANs, " and ", netip.Prefix.String)
		}
		if len(r.Inside) > 0 {
			text += " inside " + strings.Join(r.Inside, " and ")
		}
		if len(r.Outside) > 0 {
			text += " outside " + strings.Join(r.Outside, " and ")
		}
		if r.Probe.IsValid() {
			text += " probe " + r.Probe.String()
		}
		return text
	})
}

func dnsText(n *Network) string { return strings.TrimSpace(n.DNSDomain + " " + ipsText(n.DNSServers)) }

func traceText(n *Network) string {
	if n.TraceTarget == 0 && n.TraceLevel == 0 {
		return ""
	}
	return fmt.Sprintf("to %s, level %d", n.TraceTarget, n.TraceLevel)
}

// ruleTexts returns each rule as JSON.
func ruleTexts(encoded []byte) (all []string) {
	rules, _ := vl2.DecodeRules(encoded) // the log accepts only valid rules
	for _, r := range rules {
		text, _ := json.Marshal(r) // a decoded rule always has a JSON form
		all = append(all, string(text))
	}
	return all
}

func rulesText(n *Network) string { return strings.Join(ruleTexts(n.Rules), "\n") }

func briefRules(n *Network) string { return fmt.Sprintf("%d entries", len(ruleTexts(n.Rules))) }

func briefRulesSource(n *Network) string {
	if n.RulesSource == "" {
		return ""
	}
	return fmt.Sprintf("%d bytes", len(n.RulesSource))
}

func briefPolicy(n *Network) string {
	return strings.ReplaceAll(strings.TrimSpace(n.Policy), "\n", "; ")
}

func capabilityName(c Capability) string { return cmp.Or(c.Name, decimal(c.ID)) }

func capabilitiesText(n *Network) string {
	return joinTexts(n.Capabilities, "\n", func(c Capability) string {
		details := []string{"id " + decimal(c.ID)}
		if c.Default {
			details = append(details, "default")
		}
		return withDetails(capabilityName(c), details) + ": " + strings.Join(ruleTexts(c.Rules), " ")
	})
}

func briefCapabilities(n *Network) string { return joinTexts(n.Capabilities, ", ", capabilityName) }

func tagName(t Tag) string { return cmp.Or(t.Name, decimal(t.ID)) }

func tagsText(n *Network) string {
	return joinTexts(n.Tags, "\n", func(t Tag) string {
		details := []string{"id " + decimal(t.ID)}
		if t.HasDefault {
			details = append(details, "default "+decimal(t.Default))
		}
		for _, v := range t.Values {
			value := v.Name + "=" + decimal(v.Value)
			if v.Flag {
				value = "flag " + value
			}
			details = append(details, value)
		}
		return withDetails(tagName(t), details)
	})
}

func briefTags(n *Network) string { return joinTexts(n.Tags, ", ", tagName) }

func serviceName(s Service) string {
	return s.Name + " at " + joinTexts(s.Addresses, " ", netip.Addr.String)
}

func servicesText(n *Network) string {
	return joinTexts(n.Services, "\n", func(s Service) string {
		var details []string
		if s.Names {
			details = append(details, "DNS")
		}
		if s.Proxy {
			details = append(details, "PROXY protocol")
		}
		for _, f := range s.Forwards {
			details = append(details, forwardText(f))
		}
		return withDetails(serviceName(s), details)
	})
}

func briefServices(n *Network) string { return joinTexts(n.Services, ", ", serviceName) }

func forwardText(f Forward) string {
	protocol := "tcp"
	if f.Protocol != TCP {
		protocol = "udp"
	}
	text := fmt.Sprintf("%s/%d to %s", protocol, f.Port, f.To)
	if f.Member != 0 {
		text += fmt.Sprintf(" at member %d", f.Member)
	}
	return text
}

// TagsText returns texts such as "role=guest", with numbers for what the rules do not name.
func (n *Network) TagsText(tags []vl2.Tag) string { return n.heldTagsText(tags) }
