package cluster

import "testing"

func TestHeadroom(t *testing.T) {
	for _, c := range []struct {
		name      string
		members   []memberLoad
		isLacking bool
	}{
		{"a single member", []memberLoad{{1, 4, 4}}, false},
		{"idle members", []memberLoad{{1, 0, 4}, {2, 0, 4}}, false},
		{"two members below half", []memberLoad{{1, 1.9, 4}, {2, 1.9, 4}}, false},
		{"two members above half", []memberLoad{{1, 2.1, 4}, {2, 2.1, 4}}, true},
		{"three members above half", []memberLoad{{1, 2.1, 4}, {2, 2.1, 4}, {3, 2.1, 4}}, false},
		{"a large member beside small idle ones", []memberLoad{{1, 0, 1}, {2, 3, 16}, {3, 0, 1}}, true},
		{"a member beyond its limit takes nothing from the others", []memberLoad{{1, 2, 4}, {2, 1.1, 1}, {3, 0, 2}}, false},
	} {
		if h := headroomOf(c.members); h.isLacking() != c.isLacking {
			t.Errorf("%s: %+v, want lacking: %v", c.name, h, c.isLacking)
		}
	}
}
