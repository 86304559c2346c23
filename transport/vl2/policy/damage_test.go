package policy

import (
	"maps"
	"math/rand/v2"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"

	model "github.com/rootd/rootd/transport/vl2/policy/policytest"
)

// damage changes one line as people do.
type damage struct {
	name  string
	apply func(r *rand.Rand, words []string) string
	// sparesDeclarations is true if it could make one that plainly says more, as when a list of exceptions loses an item.
	sparesDeclarations bool
}

func insertWord(choices ...string) func(*rand.Rand, []string) string {
	return func(r *rand.Rand, words []string) string {
		return strings.Join(slices.Insert(words, r.IntN(len(words)+1), choices[r.IntN(len(choices))]), " ")
	}
}

// editWord changes a word at one place. Other digits make another number, and that is plainly another sentence.
func editWord(edit func(r *rand.Rand, before, after string) string) func(*rand.Rand, []string) string {
	return func(r *rand.Rand, words []string) string {
		i := r.IntN(len(words))
		at := r.IntN(len(words[i]))
		words[i] = edit(r, words[i][:at], words[i][at:])
		return strings.Join(words, " ")
	}
}

func isLetter(c byte) bool { return c >= 'a' && c <= 'z' }

var separators = regexp.MustCompile(`, | and |/|-| `)

var damages = []damage{
	{name: "a space", apply: editWord(func(_ *rand.Rand, before, after string) string { return before + " " + after })},
	{name: "a negation", apply: insertWord("not", "never", "no", "may not", "do not", "cannot", "shouldn't", "hardly", "nicht", "!")},
	{name: "an added word", apply: insertWord("only", "also", "the", "port", "but", "without", "from", "to", "minus", "unless", "22", "-")},
	{name: "a misspelling", apply: editWord(func(r *rand.Rand, before, after string) string {
		if !isLetter(after[0]) {
			return before + after
		}
		return before + []string{"", "x", after[:1] + after[:1]}[r.IntN(3)] + after[1:]
	})},
	{name: "another separator", sparesDeclarations: true, apply: func(r *rand.Rand, words []string) string {
		line := strings.Join(words, " ")
		places := separators.FindAllStringIndex(line, -1)
		at := places[r.IntN(len(places))]
		return line[:at[0]] + []string{" ", "", ", ", "; ", ":", " & ", "+", "/", "\n", ". "}[r.IntN(10)] + line[at[1]:]
	}},
	{name: "a dropped word", sparesDeclarations: true, apply: func(r *rand.Rand, words []string) string {
		at := r.IntN(len(words))
		return strings.Join(slices.Delete(words, at, at+1), " ")
	}},
}

// damageEnds returns the devices, the services, and hosts of all kinds that the words of the model tell apart.
func damageEnds(devices []*Device) (all []Endpoint) {
	for _, d := range devices {
		if !d.Root {
			all = append(all, Endpoint{Device: d})
		}
	}
	for ip := range strings.FieldsSeq("192.168.7.9 192.168.7.10 192.168.7.200 fd00:7::9 fd00:7::1 198.51.100.7 203.0.113.7 10.0.0.1") {
		all = append(all, Endpoint{Host: netip.MustParseAddr(ip)})
	}
	return append(all, Endpoint{Service: model.Services["dns"]}, Endpoint{Service: model.Services["web"]})
}

// TestDamagedPoliciesOpenNothing: a policy with a slip is refused, or allows nothing that the original did not.
func TestDamagedPoliciesOpenNothing(t *testing.T) {
	var tried, refused int
	for seed := range seeds(40) {
		r := rand.New(rand.NewPCG(seed, 3))
		c := model.Random(r, addresses, false)
		for range 2 {
			c.Devices = append(c.Devices, model.Random(r, addresses, false).Devices...)
		}
		n := modelNetwork(c)
		original := resolve(t, c.Text(), n)
		devices := slices.Collect(maps.Values(modelDevices(c, n)))
		if _, err := save(c.Text(), n, devices); err != nil {
			t.Fatalf("seed %d: %v\n%s", seed, err, c.Text())
		}
		ends := damageEnds(devices)
		for range 20 {
			lines, d := strings.Split(strings.TrimSpace(c.Text()), "\n"), damages[r.IntN(len(damages))]
			at := len(lines) - 1 - r.IntN(len(c.Sentences))
			if !d.sparesDeclarations && r.IntN(4) == 0 {
				at = r.IntN(len(lines)) // also a declaration
			}
			was := lines[at]
			lines[at] = d.apply(r, strings.Fields(was))
			tried++
			changed := *n
			damaged, err := save(strings.Join(lines, "\n"), &changed, devices)
			switch {
			case err != nil:
				refused++
			case allowsMore(damaged, original, ends):
				t.Errorf("seed %d: %s makes %q of %q, which allows more", seed, d.name, lines[at], was)
			}
		}
	}
	t.Logf("figure: of %d damaged policies, %d were refused", tried, refused)
}

func allowsMore(acl, original *ACL, ends []Endpoint) bool {
	var parties, originals []*Party
	for _, at := range ends {
		parties, originals = append(parties, acl.Party(at)), append(originals, original.Party(at))
	}
	for from := range ends {
		for to := range ends {
			if !original.Granted(originals[from], originals[to]).Contains(acl.Granted(parties[from], parties[to])) {
				return true
			}
		}
	}
	return false
}
