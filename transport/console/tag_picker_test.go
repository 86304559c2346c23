package console

import (
	"net/url"
	"slices"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

// TestTagFormKeepsTags sends each form back unchanged.
func TestTagFormKeepsTags(t *testing.T) {
	n := admin.Network{Tags: []admin.NetworkTag{
		{ID: 1, Name: "role", Values: []admin.TagValue{{Name: "staff", Value: 1}, {Name: "guest", Value: 2}}},
		{ID: 2, Name: "may", Values: []admin.TagValue{{Name: "print", Value: 1, Flag: true}, {Name: "scan", Value: 2, Flag: true}}},
		{ID: 3, Name: "floor"},
	}}
	for _, held := range [][]admin.DeviceTag{
		nil,
		{{ID: 1, Value: 2}, {ID: 2, Value: 3}},
		{{ID: 1, Value: 3}, {ID: 2, Value: 5}},
		{{ID: 2, Value: 0}, {ID: 3, Value: 7}, {ID: 9, Value: 1}},
	} {
		shown, sent := newTagForm([]admin.Network{n}, held, nil), url.Values{}
		sent.Set("tags", join(shown.Typed))
		for _, p := range shown.Pickers {
			for _, o := range p.Options {
				if o.Chosen {
					sent.Add(tagField, o.Value)
				}
			}
		}
		if got, err := readTagForm(&n, sent); err != nil || !slices.Equal(got, held) {
			t.Errorf("%v comes back as %v: %v", held, got, err)
		}
	}
	if got, err := readTagForm(&n, url.Values{tagField: {"role=staff", "role=guest"}}); err == nil {
		t.Errorf("two values of one tag give %v", got)
	}
}

func TestFormOfAPersonShowsTheRoleThatAwaitsConfirmation(t *testing.T) {
	role := admin.NetworkTag{ID: 1, Name: "role", Values: []admin.TagValue{{Name: "staff", Value: 1}, {Name: "guest", Value: 2}}}
	in := personInNetwork{&admin.Network{ID: 0x8056c2e21c000001, Tags: []admin.NetworkTag{role}}, []admin.DeviceTag{{ID: 1, Value: 1}}}
	for query, want := range map[string]string{
		"": "role=staff",
		"do=save&network=8056c2e21c000001&tag=role=guest": "role=guest",
		"do=save&network=8056c2e21c000002&tag=role=guest": "role=staff",
		"do=shut-out": "role=staff",
	} {
		sent, err := url.ParseQuery(query)
		if err != nil {
			t.Fatal(err)
		}
		chosen := slices.DeleteFunc(in.TagForm(sent).Pickers[0].Options, func(o tagOption) bool { return !o.Chosen })
		if len(chosen) != 1 || chosen[0].Value != want {
			t.Errorf("after the form %q, it shows %v, want %s", query, chosen, want)
		}
	}
}

func TestSelectionPicksTagsIfAListHasThemAll(t *testing.T) {
	role := admin.NetworkTag{ID: 1, Name: "role", Values: []admin.TagValue{{Name: "staff", Value: 1}}}
	may := admin.NetworkTag{ID: 2, Name: "may", Values: []admin.TagValue{{Name: "print", Value: 1, Flag: true}}}
	for _, c := range []struct {
		tags    []admin.NetworkTag
		offered []string
		typed   bool
	}{
		{nil, nil, false},
		{[]admin.NetworkTag{role}, []string{"role=staff"}, false},
		{[]admin.NetworkTag{role, may}, []string{"may=print", "role=staff"}, true},
		{[]admin.NetworkTag{{ID: 3, Name: "floor"}, role}, []string{"role=staff"}, true},
	} {
		var rows deviceRows
		rows.offerTags(admin.Network{Tags: c.tags})
		if !slices.Equal(rows.Tags, c.offered) || rows.TypesTags != c.typed {
			t.Errorf("%+v: offers %v; typed: %t", c, rows.Tags, rows.TypesTags)
		}
	}
}
