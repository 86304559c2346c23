package names

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/rootd/rootd/fsm/network"
)

// trustedNames are names that systems look up by themselves, and then trust: for their proxy, their IPv6 router, their mail settings.
var trustedNames = []string{"localhost", "wpad", "isatap", "autoconfig", "autodiscover"}

// Free returns a name for a new device of a network: the wanted one, with a number if it is in use. A name is in use if a device, a service
// or a record has it in any spelling, if it is an address, or if systems trust it. key is the same for all spellings of the result.
func Free(set *network.Set, n *network.Network, wanted string) (name, key string) {
	return FreeExcept(set, n, wanted, func(string) bool { return false })
}

// FreeExcept is [Free] with further names that count as in use.
func FreeExcept(set *network.Set, n *network.Network, wanted string, inUse func(name string) bool) (name, key string) {
	if wanted == "" {
		return "", ""
	}
	domain := Domain(n)
	reserved := reservedNames(n)
	isTaken := func(key string) bool {
		for d := range set.CalledLike(n.ID, key) {
			if spellingOf(d.Name, domain) == key {
				return true
			}
		}
		return reserved[key] != ""
	}
	isFree := func(name string) bool {
		key := spellingOf(name, domain)
		first, _, _ := strings.Cut(key, ".")
		_, isAddress := addressOf(key)
		return !isTaken(key) && !isAddress && !slices.Contains(trustedNames, first) && !strings.HasSuffix(key, ".localhost")
	}
	// The number must be part of the first label, which is cut after some length.
	stem, _, _ := strings.Cut(strings.TrimLeft(wanted, ". "), ".")
	for len(label(stem)) > maxLabel-13 {
		letters := []rune(stem)
		stem = string(letters[:len(letters)-1])
	}
	name = wanted
	for number := 2; !isFree(name) || inUse(name); number++ {
		name = fmt.Sprintf("%s-%d", stem, number)
	}
	return name, spellingOf(name, domain)
}

// spellingOf returns the DNS name of a display name. One without letters and digits has none, but rootctl still finds its device by it.
func spellingOf(name, domain string) string {
	if host := hostName(name, domain); host != "" {
		return host
	}
	return norm.NFKC.String(strings.TrimSpace(name))
}
