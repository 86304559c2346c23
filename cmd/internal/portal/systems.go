package portal

import (
	"net/http"
	"slices"
	"strings"
)

// system is an operating system for which an invitation's page has steps.
type system struct {
	ID, Name string
	IsPhone  bool
	// KeepsPlanet is set if the app takes no planet file. That for iOS has lost the setting in version 1.16.0.
	KeepsPlanet bool
	agents      []string // parts of the User-Agent of its browsers
}

// systems are in the order of the page's tabs.
var systems = []system{
	{ID: "windows", Name: "Windows", agents: []string{"Windows"}},
	{ID: "macos", Name: "macOS", agents: []string{"Macintosh"}},
	{ID: "linux", Name: "Linux", agents: []string{"Linux", "BSD"}},
	{ID: "ios", Name: "iOS", IsPhone: true, KeepsPlanet: true, agents: []string{"iPhone", "iPad", "iPod"}},
	{ID: "android", Name: "Android", IsPhone: true, agents: []string{"Android"}},
}

// systemOf returns the system that the reader has chosen, or else that of the browser. The steps for Android are the fallback, because
// they need no command and so work on any system.
func systemOf(r *http.Request) system {
	if i := slices.IndexFunc(systems, func(s system) bool { return s.ID == r.URL.Query().Get("for") }); i >= 0 {
		return systems[i]
	}
	for _, s := range slices.Backward(systems) { // Android also names Linux
		if slices.ContainsFunc(s.agents, func(part string) bool { return strings.Contains(r.UserAgent(), part) }) {
			return s
		}
	}
	return systems[len(systems)-1]
}
