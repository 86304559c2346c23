package rootctl

import (
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"rsc.io/qr"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/vl1"
)

// deviceSystems are the values of --for.
var deviceSystems = []string{"linux", "macos", "windows", "android", "ios", "freebsd"}

func newPlanetInstall(e *env) *cobra.Command {
	var system string
	c := &cobra.Command{
		Use:   "install [FILE|current|-]",
		Short: "Print a script that installs the planet file on a device",
		Long: "install prints a script to paste into a terminal of the device. It keeps the old planet, installs the new one, restarts ZeroTier, and waits until " +
			"the root answers. It also prints the command that undoes all this. It can run again at any time.\n\n" +
			"The script finds ZeroTier as a package, a snap, a container, and on OpenWrt.\n\n" +
			"For android, install prints a link, its QR code, and the planet as text. ZeroTier's app takes these from version 1.16.0 on. " +
			"The app for iOS has lost that setting in 1.16.0, so iPhones need rootctl upstream set.",
		Example: "  rootctl planet install --for windows\n  rootctl planet install --for linux | ssh root@laptop sh\n  rootctl planet install --for macos planet > install.sh",
		RunE: func(cmd *cobra.Command, args []string) error {
			name := current
			if len(args) > 0 {
				name = args[0]
			}
			return planetInstall(cmd.Context(), e, system, name)
		},
	}
	c.Flags().StringVar(&system, "for", "linux", "system of the device: linux (also OpenWrt), macos, windows, android, ios or freebsd")
	_ = c.RegisterFlagCompletionFunc("for", cobra.FixedCompletions(deviceSystems, cobra.ShellCompDirectiveNoFileComp))
	return c
}

// phoneSteps has a place for the QR code, the link, and the planet in base64.
const phoneSteps = `The ZeroTier app for Android takes a planet from version 1.16.0 on.
These steps follow ZeroTier's manual; they were not tried on a phone.

Scan the code with the phone's camera, or open the link on the phone:

%s
%s

If a browser opens the link, it sends your planet, with the addresses of your roots, to joinzt.com.
To avoid that, copy this text to the phone, and paste it in the app under Settings, Add Planet File:

%s
`

// iosSteps has a place for the planet in base64.
const iosSteps = `By its users' reports, the ZeroTier app for iOS takes no planet since version 1.16.0.
The link addplanet imports nothing there.
An iPhone or iPad joins through ZeroTier's own roots. To turn those on, run:

  rootctl upstream set

Only if the settings of your app have an entry for the planet, as in version 1.14.2, paste this text there:

%s
`

func printPhoneSteps(e *env, planet []byte) {
	link, picture := install.PhoneLink(planet), "(The planet is too large for a QR code.)\n"
	if code, err := qr.Encode(link, qr.L); err == nil {
		picture = qrText(code)
	}
	fmt.Fprintf(unescaped(e.stdout), phoneSteps, picture, link, base64.StdEncoding.EncodeToString(planet))
}

func planetInstall(ctx context.Context, e *env, system, name string) error {
	if !slices.Contains(deviceSystems, system) {
		return usageError("--for %s: choose linux, macos, windows, android, ios or freebsd", system)
	}
	w, raw, err := e.world(ctx, name)
	if err != nil {
		return err
	}
	if w.Type != vl1.WorldPlanet {
		return &userError{what: name + " is a moon", hint: "put the file into moons.d of each device"}
	}
	if err := requireValid(name, w); err != nil {
		return err
	}
	for _, warning := range worldWarnings(w) {
		e.note("warning: %s", warning)
	}
	switch system {
	case "android":
		printPhoneSteps(e, raw)
		return nil
	case "ios":
		e.printf(iosSteps, base64.StdEncoding.EncodeToString(raw))
		return nil
	}
	device := install.Planet{World: w}
	if p, err := e.rootd().Planet(ctx); err == nil && p.WorldID == worldID(w.ID) { // only rootd has the TCP endpoint
		device.TCP = p.TCP
	}
	where, script := "a terminal", install.Shell(device)
	if system == "windows" {
		where, script = `a PowerShell that was started with "Run as administrator"`, install.PowerShell(device)
	}
	if isTerminal(e.stdout) {
		e.note("Paste all of this into %s on the device:\n", where)
	}
	e.printf("%s", script)
	return nil
}

func newPlanetLink(e *env) *cobra.Command {
	ttl := secondsFlag(24 * 60 * 60)
	c := &cobra.Command{
		Use:   "link",
		Short: "Make a link from which devices download the planet",
		Long: "link prints one line for each system. On the device, it does what the script of rootctl planet install does. Anybody with the link can use the root, " +
			"until the link expires. It cannot be revoked.\n\n" +
			"Servers serve links only if console.links is set in their configuration, such as links = \"0.0.0.0:9997\" under [console]. All these servers answer the " +
			"same link. With console.certificate and console.names, the link is an ordinary HTTPS link; otherwise curl pins the public key of the server.",
		Example: "  rootctl planet link\n  rootctl planet link --ttl 1h -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			life := seconds(int64(ttl))
			if life < admin.MinLinkLife || life > admin.MaxLinkLife {
				return usageError("--ttl %s: between %s and %s", life, admin.MinLinkLife, admin.MaxLinkLife)
			}
			l, err := e.rootd().PlanetLink(cmd.Context(), admin.PlanetLinkRequest{Life: int64(life / time.Second)})
			return e.print(l, err, func() {
				flags := "-fsS"
				if l.Pin != "" {
					flags = "-fsSk --pinnedpubkey " + l.Pin
				}
				e.printf("Linux, macOS:\n  curl %[1]s %[2]s | sudo sh\n\nWindows, in a PowerShell that runs as administrator:\n  curl.exe %[1]s %[2]s/windows | Out-String | iex\n\n"+
					"The planet itself:\n  %[2]s/planet\n", flags, l.URL)
				e.note("\nThe link is a secret. It expires at %s, in %s.", stamp(l.Expires), span(l.Expires.Sub(e.now())))
			})
		},
	}
	c.Flags().Var(&ttl, "expires", "how long the link is valid, such as 30m or 7d") // see renamedFlags
	return c
}
