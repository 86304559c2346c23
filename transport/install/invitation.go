package install

import (
	"cmp"
	_ "embed"
	"encoding/base64"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

//go:embed invitation.sh
var invitationShell string

//go:embed invitation.ps1
var invitationPowerShell string

//go:embed move.sh
var moveShell string

//go:embed move.ps1
var movePowerShell string

// joinShell and joinPowerShell have what the scripts for invitations and for moves share.
var (
	//go:embed join.sh
	joinShell string
	//go:embed join.ps1
	joinPowerShell string
	//go:embed boot.sh
	bootShell string
	//go:embed server.sh
	serverShell string
)

// Link is the address of an invitation at one server.
type Link struct {
	URL string // only characters that need no quotes in any shell, but for the brackets of IPv6
	Pin string // for curl's --pinnedpubkey; "": an authority vouches for the server
	// IPv6 is another address of the server, if the URL has an IPv4 address. curl then uses the one that works.
	IPv6 netip.Addr
}

// options returns the arguments of curl that verify the server. -k leaves the check to the pin alone.
func (l Link) options() string {
	if l.Pin == "" {
		return ""
	}
	return "-k --pinnedpubkey " + l.Pin + " "
}

// wgetOptions is [Link.options] for GNU wget, which checks a pin also without the certificate. The wget of BusyBox may check nothing, and
// fails at these options.
func (l Link) wgetOptions() string {
	switch {
	case l.Pin != "":
		return "--no-check-certificate --pinnedpubkey=" + l.Pin + " "
	case strings.HasPrefix(l.URL, "https:"):
		return "--check-certificate "
	}
	return ""
}

// addresses returns the value for curl's --resolve, or "". Where a proxy is set, or curl is older than 7.59, it has no effect.
func (l Link) addresses() string {
	u, err := url.Parse(l.URL)
	if err != nil || !l.IPv6.IsValid() {
		return ""
	}
	return fmt.Sprintf("%[1]s:%[2]s:%[1]s,[%[3]s]", u.Hostname(), cmp.Or(u.Port(), "443"), l.IPv6)
}

// IPv6URL returns the URL with the IPv6 address, for a browser. It is empty if there is none.
func (l Link) IPv6URL() string {
	u, err := url.Parse(l.URL)
	if err != nil || !l.IPv6.IsValid() {
		return ""
	}
	return strings.Replace(l.URL, u.Hostname(), "["+l.IPv6.String()+"]", 1)
}

// inScript returns the arguments of curl for a script, which splits them at spaces.
func (l Link) inScript() string {
	if both := l.addresses(); both != "" {
		return l.options() + "--resolve " + both + " " + l.URL
	}
	return l.options() + l.URL
}

func (l Link) download(form string) string {
	target := l.URL + "/" + form
	if strings.Contains(target, "[") {
		target = "-g '" + target + "'"
	}
	if both := l.addresses(); both != "" {
		target = "--resolve '" + both + "' " + target
	}
	return "-fsS " + l.options() + target
}

// ShellLine returns the line for Linux and macOS. Unlike a pipe, it fails if the download does, and never runs a part of the script.
// It uses wget only where curl is missing: otherwise a whole script could follow a part of one.
func (l Link) ShellLine() string {
	wget := `sh -c '! command -v curl >/dev/null && ` + l.downloadByWget() + `'`
	return `sh -c "$(curl ` + l.download("sh") + ` || ` + wget + ` || echo exit 1)"`
}

// downloadByWget returns a command that prints the shell script. wget cannot give a URL two addresses, so it tries one after the other,
// and prints only a whole download.
func (l Link) downloadByWget() string {
	wget, target := "wget -qO- -t1 "+l.wgetOptions(), l.URL+"/sh"
	if other := l.IPv6URL(); other != "" {
		return `for u in ` + target + ` "` + other + `/sh"; do s=$(` + wget + `"$u") && printf %s "$s" && exit; done`
	}
	if strings.Contains(target, "[") {
		target = `"` + target + `"`
	}
	return wget + target
}

// PowerShellLine returns the line for Windows.
func (l Link) PowerShellLine() string {
	return "curl.exe " + l.download("ps1") + " | Out-String | Invoke-Expression"
}

// Invitation is the data of the scripts that redeem one.
type Invitation struct {
	Planet
	Network     vl2.NetworkID
	Controllers []vl1.Address // whose networks a device keeps with the planet
	Links       []Link        // are tried in turn
	Names       *Names        // nil: the network has none
	// NoAddresses is set if the network assigns none, as in a bridged LAN with DHCP. The script then does not wait for one.
	NoAddresses bool
	// ForeignRoots are those of a planet on which the cluster is a guest. A device that has one of them keeps its planet.
	ForeignRoots []vl1.Address
	// Moon is orbited by those devices, so that they relay through the cluster. nil: none.
	Moon *vl1.World
	// Job is left on a device that takes the planet. nil: none.
	Job *Job
	// MovesFrom is the network that the device leaves for this one. It goes back there if this one does not come up. 0: none.
	MovesFrom vl2.NetworkID

	GatewayTo    []netip.Prefix // ranges to which the device forwards packets
	Hops         []netip.Addr   // the virtual next hops of these ranges, for which it answers
	Probers      []netip.Addr   // the addresses from which members test it
	SiteToSite   bool           // hosts in those ranges may open connections into the network
	NoMasquerade bool           // packets from and to those ranges keep their source address; those to the internet never do
}

// maxAddresses is how many addresses a script tries: those of the largest planet, and a name. The command of a single server passes the
// script as one argument, which Linux limits to 128 KiB.
const maxAddresses = vl1.MaxRoots*vl1.MaxEndpoints + 1

// MaxFormerPlanet is the size of the largest planet file that a script reports after it has replaced it. ZeroTier's has 570 bytes. In
// hexadecimal, it must leave room in the form of a server of feature level 7, which takes 4 KiB.
const MaxFormerPlanet = 1024

// usableNames returns nil if the network has no names, or if its domain is not a DNS name.
func (v *Invitation) usableNames() *Names {
	if v.Names == nil || v.Names.check() != nil {
		return nil
	}
	return v.Names
}

func (v *Invitation) fill(script, names string) string {
	var links, wgetLinks []string
	for _, l := range v.Links {
		if len(wgetLinks) >= maxAddresses {
			break
		}
		links = append(links, l.inScript())
		wgetLinks = append(wgetLinks, l.wgetOptions()+l.URL)
		if other := l.IPv6URL(); other != "" { // wget cannot give a URL two addresses
			wgetLinks = append(wgetLinks, l.wgetOptions()+other)
		}
	}
	moonID, moonCommands, moonBase64 := "", "  :", ""
	if v.Moon != nil {
		raw := v.Moon.AppendBinary(nil)
		moonID, moonCommands, moonBase64 = vl1.Address(v.Moon.ID).String(), printfCommands(raw), base64.StdEncoding.EncodeToString(raw)
	}
	knownName, domain := "", ""
	if n := v.usableNames(); n != nil {
		knownName, domain = n.Known, n.searchDomain()
	}
	return strings.NewReplacer(
		"@KNOWN_NAME@", knownName, "@DOMAIN@", domain, "@ASSIGNS@", strconv.FormatBool(!v.NoAddresses),
		"@MOON_ID@", moonID, "@MOON@", moonCommands, "@MOON_BASE64@", moonBase64,
		"@NETWORK@", v.Network.String(), "@CONTROLLERS@", anyOf(v.Controllers), "@LINKS@", strings.Join(links, "\n"),
		"@HAS_NAMES@", strconv.FormatBool(v.Names != nil), "@NAMES@", names, "@FOREIGN_ROOTS@", anyOf(v.ForeignRoots),
		"@WGET_LINKS@", strings.Join(wgetLinks, "\n"), "@OLD_NETWORK@", v.MovesFrom.String(),
		"@MAX_FORMER@", strconv.Itoa(MaxFormerPlanet),
	).Replace(script)
}

// anyOf returns the alternatives of a regular expression.
func anyOf(addresses []vl1.Address) string {
	var texts []string
	for _, a := range addresses {
		if !slices.Contains(texts, a.String()) {
			texts = append(texts, a.String())
		}
	}
	return strings.Join(texts, "|")
}

// Shell returns the script for Linux, macOS and FreeBSD.
func (v *Invitation) Shell() string {
	names := "false\n"
	if n := v.usableNames(); n != nil {
		names = n.shell()
	}
	script := invitationShell
	if v.MovesFrom != 0 {
		script = moveShell
	}
	script = strings.NewReplacer("@GATEWAY@", v.gatewayShell(), "@JOB@", v.Job.shell()).Replace(script)
	join := strings.NewReplacer("@BOOT@", bootShell, "@SERVER@", serverShell).Replace(joinShell)
	return v.fill(fillShell(strings.Replace(script, "@JOIN@", join, 1), v.Planet), names)
}

// PowerShell returns the script for Windows.
func (v *Invitation) PowerShell() string {
	if len(v.GatewayTo) > 0 {
		return RefusingPowerShell(OnlyLinux)
	}
	script := invitationPowerShell
	if v.MovesFrom != 0 {
		script = movePowerShell
	}
	script = strings.Replace(script, "@JOB@\n", v.Job.powerShell(), 1)
	return v.fill(fillPowerShell(strings.Replace(script, "@JOIN@", joinPowerShell, 1), v.Planet), "")
}

// RefusingShell returns a script that only prints why there is no other.
func RefusingShell(why string) string {
	return fmt.Sprintf("echo '%s Nothing was changed.' >&2\nexit 1\n", plainText(why))
}

// RefusingPowerShell is [RefusingShell] for Windows.
func RefusingPowerShell(why string) string {
	return fmt.Sprintf("throw '%s Nothing was changed.'\n", plainText(why))
}

// plainText removes what could end a string in single quotes. PowerShell knows several such quotes.
func plainText(text string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' || r == '\'' || r == '\\' {
			return -1
		}
		return r
	}, text)
}
