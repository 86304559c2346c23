package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/vl1"
)

// CertificateWindow returns the window as [ParseCertificateWindow] reads it, such as "30m". It is "" if an older rootd did not report it.
func (s *NetworkSettings) CertificateWindow() string { return SecondsText(s.CertificateWindowSeconds) }

// ParseCertificateWindow reads a duration, and returns it in seconds. The log checks its limits.
func ParseCertificateWindow(text string) (seconds uint32, err error) {
	seconds, err = ParseShortSeconds(text)
	if err != nil || seconds == 0 {
		return 0, fmt.Errorf("certificate window %q: write a time from 5m to 2h, with its unit", text)
	}
	return seconds, nil
}

// ParseRelays reads lists of ZeroTier addresses. An address that is named twice counts once.
func ParseRelays(texts ...string) (relays []vl1.Address, err error) {
	for _, word := range SplitWords(texts...) {
		a, err := vl1.ParseAddress(strings.ToLower(word))
		if err != nil {
			return nil, fmt.Errorf("relay %q: write a ZeroTier address of ten hexadecimal digits", word)
		}
		if !slices.Contains(relays, a) {
			relays = append(relays, a)
		}
	}
	return relays, nil
}
