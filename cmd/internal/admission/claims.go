package admission

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/admin"
)

const (
	subjectPrefix = "id:" // of a person without a verified address
	maxPerson     = 254   // bytes

	googleIssuer = "https://accounts.google.com"
	hostedDomain = "hd"   // Google's claim for the organization of an account
	noClaim      = "none" // see [admin.Provider.DomainClaim]
)

// claims are what a provider says about a person.
type claims map[string]any

// at returns a claim, or nil. Dots lead into objects, unless they are part of a name, as in a URL.
func (c claims) at(path string) any {
	if value, ok := c[path]; ok {
		return value
	}
	for i := range len(path) {
		if path[i] != '.' {
			continue
		}
		if inner, ok := c[path[:i]].(map[string]any); ok {
			return claims(inner).at(path[i+1:])
		}
	}
	return nil
}

func (c claims) text(path string) string {
	text, _ := c.at(path).(string)
	return text
}

// isTrue also takes a string, which some providers send.
func (c claims) isTrue(name string) bool { return strings.EqualFold(fmt.Sprint(c[name]), "true") }

// add adds the claims that are missing. An address and its verification only count together.
func (c claims) add(more claims) {
	switch {
	case c["email"] == nil:
		delete(c, "email_verified")
	case !strings.EqualFold(c.text("email"), more.text("email")):
		delete(more, "email_verified")
	}
	for name, value := range more {
		if c[name] == nil {
			c[name] = value
		}
	}
}

// names returns a claim that is a name, a list of names, or an object whose keys are names.
func (c claims) names(path string) (all []string) {
	switch value := c.at(path).(type) {
	case string:
		return []string{value}
	case map[string]any:
		return slices.Sorted(maps.Keys(value))
	case []any:
		for _, element := range value {
			if name, ok := element.(string); ok {
				all = append(all, name)
			}
		}
	}
	return all
}

func groupsClaim(p *admin.Provider) string { return cmp.Or(p.GroupsClaim, "groups") }

// personOf reads the claims of an account. inUse has the groups that make any difference.
func personOf(provider *records.Provider, inUse map[string]bool, subject string, c claims, now time.Time) (*Person, error) {
	profile := records.Profile{Issuer: provider.Provider.Issuer, Subject: subject, Name: subjectPrefix + subject}
	who := &Person{Profile: profile, At: now, claims: c}
	who.readAddress(provider.Provider, c)
	if subject == "" || !isPrintable(who.Name, maxPerson) || !isPrintable(subject, maxPerson+1) {
		return nil, fmt.Errorf("%.100q cannot be the name of a person", who.Name)
	}
	who.readOrganization(provider, c)
	who.readGroups(provider.Provider, inUse, c)
	return who, nil
}

func (who *Person) readAddress(provider *admin.Provider, c claims) {
	login := cmp.Or(c.text("preferred_username"), c.text("upn"))
	address := c.text("email")
	if address == "" && provider.TrustEmails {
		address = login // Entra ID often has no other
	}
	// Lower case outside ASCII could turn an address into that of somebody else.
	isASCII := !strings.ContainsFunc(address, func(r rune) bool { return r > '~' })
	isPlain := isASCII && !strings.HasPrefix(strings.ToLower(address), subjectPrefix)
	switch {
	case !strings.Contains(address, "@") || !isPlain || !isPrintable(address, maxPerson):
		who.notes = append(who.notes, "the provider has sent no usable e-mail address")
	case c.isTrue("email_verified") || c.isTrue("xms_edov") || provider.TrustEmails: // xms_edov is the optional claim of Entra ID
		who.Email = strings.ToLower(address)
		who.Name = who.Email
		return
	default:
		who.Unverified = strings.ToLower(address)
		who.notes = append(who.notes, "the provider does not call "+who.Unverified+" verified; see --trust-emails")
	}
	who.Login = CleanName(cmp.Or(login, c.text("name")))
}

// readOrganization guards rules for a domain. At Google, a private account can have a verified address of a company, and keeps it after
// its owner has left.
func (who *Person) readOrganization(provider *records.Provider, c claims) {
	name := provider.Provider.DomainClaim
	if name == "" && (provider.Provider.Issuer == googleIssuer || provider.SendsHostedDomain || c.text(hostedDomain) != "") {
		name = hostedDomain
	}
	if name == "" || name == noClaim || name == hostedDomain && strings.HasSuffix(who.Email, "@gmail.com") {
		return
	}
	who.NeedsOrganization, who.Organization = true, strings.ToLower(CleanName(c.text(name)))
	if who.Organization == "" {
		who.notes = append(who.notes, "the account has no claim "+name+", so it belongs to no organization; see --domain-claim")
	}
}

func (who *Person) readGroups(provider *admin.Provider, inUse map[string]bool, c claims) {
	claim := groupsClaim(provider)
	who.sentGroups = c.names(claim)
	for _, sent := range who.sentGroups {
		for _, name := range []string{sent, strings.TrimPrefix(sent, "/")} { // Keycloak sends paths
			if inUse[name] && !who.isIn(name) {
				who.Groups = append(who.Groups, name)
			}
		}
	}
	slices.Sort(who.Groups)
	switch {
	case c.at(claim) != nil:
	case c.at("_claim_names."+claim) != nil || c.isTrue("hasgroups"):
		who.groupsUnknown = true
		who.notes = append(who.notes, "the account has too many groups for a token; let the provider send only those of this application")
	case len(inUse) > 0:
		who.notes = append(who.notes, missingGroupsNote(provider))
	}
}

// missingGroupsNote explains a token without groups. Dex leaves the claim out for a person who has none, even with the right settings.
func missingGroupsNote(provider *admin.Provider) string {
	note := "the provider has sent no claim " + groupsClaim(provider) + ", so the account may be in no group; if it is in one, see "
	if slices.Contains(provider.Scopes, "groups") {
		return note + "--groups-claim and the provider's settings"
	}
	return note + "--scope and --groups-claim"
}
