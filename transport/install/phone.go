package install

import (
	"encoding/base64"
	"strings"
)

// PhoneLink returns the link with which ZeroTier's app for Android, from 1.16.0 on, imports a planet file. That for iOS ignores it.
// The format is that of https://docs.zerotier.com/roots/#mobile.
func PhoneLink(planet []byte) string {
	// In a query, a plus sign means a space. The other characters of base64 are safe there.
	return "https://joinzt.com/addplanet?v=1&planet=" + strings.ReplaceAll(base64.StdEncoding.EncodeToString(planet), "+", "%2B")
}
