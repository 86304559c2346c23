// Package install generates and serves the scripts that install the planet on a device, and that redeem an invitation.
//
// The scripts use only built-in tools. The shell script holds the planet as arguments of printf, because some routers have no base64. Each
// script keeps a backup of the device's original planet.
package install

import (
	_ "embed"
	"encoding/base64"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/vl1"
)

//go:embed planet.sh
var shell string

// sharedShell has the functions that the scripts for the planet and for invitations share.
//
//go:embed client.sh
var sharedShell string

// processShell finds and restarts a ZeroTier that has no service.
//
//go:embed process.sh
var processShell string

//go:embed planet.ps1
var powershell string

// Planet is the data that the scripts install.
type Planet struct {
	*vl1.World
	// TCP is the endpoint for clients whose UDP is blocked, or the zero value if there is none. Clients support only IPv4 here.
	TCP netip.AddrPort
}

// Shell returns the script for Linux, macOS and FreeBSD.
func Shell(w Planet) string { return fillShell(shell, w) }

func fillShell(script string, w Planet) string {
	raw := w.AppendBinary(nil)
	client := strings.Replace(sharedShell, "@PROCESS@", processShell, 1)
	return fill(strings.Replace(script, "@CLIENT@", client, 1), w, printfCommands(raw), len(raw))
}

// printfCommands returns shell commands that print binary data.
func printfCommands(raw []byte) string {
	var b strings.Builder
	for line := range slices.Chunk(raw, 18) {
		b.WriteString("  printf '")
		for _, c := range line {
			if c == '%' { // some shells decode the escape before they look for verbs
				b.WriteString("%%")
				continue
			}
			fmt.Fprintf(&b, "\\%03o", c)
		}
		b.WriteString("'\n")
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// PowerShell returns the script for Windows.
func PowerShell(w Planet) string { return fillPowerShell(powershell, w) }

func fillPowerShell(script string, w Planet) string {
	raw := w.AppendBinary(nil)
	var lines []string
	for line := range slices.Chunk([]byte(base64.StdEncoding.EncodeToString(raw)), 76) {
		lines = append(lines, string(line))
	}
	return fill(script, w, strings.Join(lines, "\n"), len(raw))
}

func fill(script string, w Planet, planet string, size int) string {
	var roots, endpoints []string
	relay := ""
	for _, r := range w.Roots {
		roots = append(roots, r.Identity.Address.String())
		for _, e := range r.Endpoints {
			endpoints = append(endpoints, e.String())
		}
	}
	if w.TCP.IsValid() {
		relay = fmt.Sprintf("%s/%d", w.TCP.Addr(), w.TCP.Port())
	}
	return strings.NewReplacer(
		"@ROOTS@", strings.Join(roots, "|"), "@ENDPOINTS@", strings.Join(endpoints, " or "), "@RELAY@", relay, "@PLANET@", planet, "@SIZE@", strconv.Itoa(size),
	).Replace(script)
}
