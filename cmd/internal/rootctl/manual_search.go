package rootctl

import (
	"cmp"
	"slices"
	"strings"
)

// pageOfTerm is the index of the manual. For a term that many pages mention, or that belongs to another VPN, it names the page that
// explains the subject. The terms are in lower case and singular.
var pageOfTerm = map[string]string{
	"access control":      "policy",
	"acl":                 "policy",
	"admin console":       "console",
	"audit event":         "security",
	"audit log":           "security",
	"auth key":            "invitations",
	"custom domain":       "portal",
	"custom zone":         "services",
	"derp":                "ports",
	"device approval":     "networks",
	"dns":                 "services",
	"docker":              "containers",
	"entra id":            "sign-in",
	"ephemeral node":      "invitations",
	"exit node":           "gateways",
	"failover":            "steering",
	"firewall":            "ports",
	"grafana":             "monitoring",
	"high availability":   "servers",
	"ipv6":                "ports",
	"key expiry":          "sign-in",
	"kubernetes operator": "comparison",
	"magicdns":            "services",
	"masquerade":          "gateways",
	"mtu":                 "networks",
	"nat traversal":       "ports",
	"oidc":                "sign-in",
	"prometheus":          "monitoring",
	"public api":          "admin-api",
	"relayed connection":  "ports",
	"reverse proxy":       "portal",
	"routing peer":        "gateways",
	"session expiration":  "sign-in",
	"setup key":           "invitations",
	"single sign-on":      "sign-in",
	"site-to-site":        "gateways",
	"split dns":           "services",
	"stun":                "ports",
	"subnet router":       "gateways",
	"symmetric nat":       "ports",
	"tag":                 "policy",
	"terraform provider":  "comparison",
	"terraform":           "comparison",
	"user role":           "admin-api",
}

// section is the part of a page below one heading.
type section struct{ page, heading, text string }

func sectionsOf(p page) (all []section) {
	inCode := false
	for line := range strings.Lines(p.text) {
		if strings.HasPrefix(line, "```") {
			inCode = !inCode
		}
		isHeading := !inCode && strings.HasPrefix(line, "#")
		if isHeading || len(all) == 0 {
			all = append(all, section{page: p.name, heading: strings.Trim(strings.ReplaceAll(line, "`", ""), "# \n")})
		}
		all[len(all)-1].text += markdownLink.ReplaceAllString(line, "$1")
	}
	return all
}

// searchPages returns the sections that contain all words, in any case. The page that the index names for the words comes first, then
// the sections with the words in their heading.
func searchPages(pages []page, words []string) []section {
	hasWords := func(text string) bool {
		text = strings.ToLower(text)
		return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, strings.ToLower(word)) })
	}
	term := strings.ToLower(strings.Join(words, " "))
	indexedPage := cmp.Or(pageOfTerm[term], pageOfTerm[strings.TrimSuffix(term, "s")])
	var indexed, inHeading, inText []section
	for _, p := range pages {
		sections := sectionsOf(p)
		if p.name == indexedPage {
			indexed = slices.DeleteFunc(slices.Clone(sections), func(s section) bool { return !hasWords(s.text) })
			if len(indexed) == 0 { // the page has its own word for the subject
				indexed = sections[:1]
			}
			continue
		}
		for _, s := range sections {
			switch {
			case hasWords(s.heading):
				inHeading = append(inHeading, s)
			case hasWords(s.text):
				inText = append(inText, s)
			}
		}
	}
	return slices.Concat(indexed, inHeading, inText)
}
