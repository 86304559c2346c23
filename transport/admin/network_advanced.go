package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// CertificateWindow returns the window as [ParseCertificateWindow] reads it, such as "30m". It is "" if an older rootd did not report it.
func (s *NetworkSettings) CertificateWindow() string {
	switch seconds := s.CertificateWindowSeconds; {
	case seconds == 0:
		return ""
	case seconds%3600 == 0:
		return fmt.Sprintf("%dh", seconds/3600)
	case seconds%60 == 0:
		return fmt.Sprintf("%dm", seconds/60)
	default:
		return fmt.Sprintf("%ds", seconds)
	}
}

// ParseCertificateWindow reads a duration, and returns it in seconds. The log checks its limits.
func ParseCertificateWindow(text string) (seconds uint32, err error) {
	d, err := time.ParseDuration(strings.Replace(strings.Join(strings.Fields(strings.ToLower(text)), ""), "min", "m", 1))
	if err != nil || d < time.Second || d > 1000*time.Hour {
		return 0, fmt.Errorf("certificate window %q: write a time from 5m to 2h, with its unit", text)
	}
	return uint32(d / time.Second), nil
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
