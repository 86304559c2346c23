package daemon

import "testing"

func TestWhenTheServerFollowsItsName(t *testing.T) {
	for name, c := range map[string]struct {
		nameMove
		want bool
	}{
		"the router has hairpin NAT":           {nameMove{newAnswers: true}, true},
		"the router lacks it":                  {nameMove{}, true},
		"the old address still works":          {nameMove{oldIsOwn: true, newAnswers: true}, false},
		"the name now leads to a proxy":        {nameMove{isProxied: true}, false},
		"the name leads to the second cluster": {nameMove{isOthers: true}, false},
		"a resolver has the former address":    {nameMove{isJustAfter: true}, false},
		"the former address is back":           {nameMove{isJustAfter: true, newAnswers: true}, true},
	} {
		if got := c.isReal(); got != c.want {
			t.Errorf("%s: it follows: %t", name, got)
		}
	}
}
