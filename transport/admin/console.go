package admin

import (
	"context"
	"time"
)

// Console is implemented by a [Source] that serves the web console.
type Console interface {
	// OpenConsole returns a link that logs in to the web console of this member once.
	OpenConsole(ctx context.Context, q ConsoleRequest) (*ConsoleLink, error)
}

// Roles in the web console. Each role includes the one before.
const (
	ConsoleLook       = "look"
	ConsoleNetworks   = "networks"   // change networks and their devices
	ConsoleEverything = "everything" // change members and the planet, too
)

// ConsoleRequest describes the login to prepare.
type ConsoleRequest struct {
	Name string `json:"name" limit:"64"` // of the person; it is recorded with each change
	Role string `json:"role"`            // "" = everything
}

// ConsoleLink is a link that can be used for one login.
type ConsoleLink struct {
	URL         string    `json:"url"` // a secret
	Expires     time.Time `json:"expires"`
	Name        string    `json:"name"`
	Role        string    `json:"role"`
	Port        uint16    `json:"port"`                  // of the web console
	Loopback    bool      `json:"loopback"`              // it is served on the member's own machine only
	Fingerprint string    `json:"fingerprint,omitempty"` // SHA-256 of a self-signed certificate, hexadecimal
}

var openConsole = value("POST /v1/console", "open console", "Make a link that logs in to the web console once", Console.OpenConsole).
	dependsOn(ownState)

func (c *Client) OpenConsole(ctx context.Context, q ConsoleRequest) (*ConsoleLink, error) {
	return openConsole.do(ctx, c, &q)
}

// Links is implemented by a [Source] that serves the planet to devices.
type Links interface {
	// PlanetLink returns a link from which devices download the planet. It works at every member that serves links.
	PlanetLink(ctx context.Context, q PlanetLinkRequest) (*PlanetLink, error)
}

// Limits of the lifetime of a link.
const (
	MinLinkLife = time.Minute
	MaxLinkLife = 30 * 24 * time.Hour
)

// PlanetLinkRequest describes the link to make.
type PlanetLinkRequest struct {
	Life int64 `json:"life_s"`
}

// PlanetLink is a link to the install script for shells. Append /windows for the Windows script, or /planet for the planet itself.
type PlanetLink struct {
	URL     string    `json:"url"` // a secret
	Expires time.Time `json:"expires"`
	Pin     string    `json:"pin,omitempty"` // for curl's --pinnedpubkey, if the certificate is self-signed
}

var planetLink = value("POST /v1/planet/link", "make planet link", "Make a link from which devices download the planet", Links.PlanetLink).
	dependsOn(ownState)

func (c *Client) PlanetLink(ctx context.Context, q PlanetLinkRequest) (*PlanetLink, error) {
	return planetLink.do(ctx, c, &q)
}
