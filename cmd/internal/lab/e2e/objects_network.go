package e2e

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
)

// networkJSON is a network in the form of either API.
type networkJSON struct {
	ID, Name     string
	Revision     uint64
	MTU          int
	Assign       struct{ IPv4, RFC4193 bool }
	V4AssignMode struct{ ZT bool }
	V6AssignMode struct{ RFC4193 bool }
	Description  string
	Extra        struct{ Description string }
}

// oneNetwork has the requests for a network.
type oneNetwork struct {
	id     string
	values func(*networkJSON) values
}

func (n oneNetwork) parse(body []byte) (record, error) {
	var got networkJSON
	err := json.Unmarshal(body, &got)
	return record{n.values(&got), got.Revision}, err
}

func (n oneNetwork) frontEnd(method string, body any) request {
	return request{frontEndAPI, method, "/controller/network/" + n.id, body, n.parse}
}

func (n oneNetwork) reads() []request {
	return []request{{adminAPI, http.MethodGet, "/v1/networks/" + n.id, nil, n.parse}, n.frontEnd(http.MethodGet, nil)}
}

// networkFields is a network whose fields front ends change one at a time. The admin API has both assign modes in one setting.
func networkFields(id string) *object {
	n := oneNetwork{id, func(n *networkJSON) values {
		v4, v6 := n.Assign.IPv4 || n.V4AssignMode.ZT, n.Assign.RFC4193 || n.V6AssignMode.RFC4193
		return values{strconv.FormatBool(v4), strconv.FormatBool(v6), cmp.Or(n.Description, n.Extra.Description, none)}
	}}
	fields := []string{"v4AssignMode", "v6AssignMode", "description"}
	newChange := func(r *rand.Rand, serial int) (c change) {
		i, on := r.IntN(len(fields)), r.IntN(2) == 0
		c.sets[i] = values{strconv.FormatBool(on), strconv.FormatBool(on), unique(serial)}[i]
		value := []any{jsonObject{"zt": on}, jsonObject{"rfc4193": on}, unique(serial)}[i]
		c.request = n.frontEnd(http.MethodPost, jsonObject{fields[i]: value})
		return c
	}
	return &object{name: objectNetworkFields, fields: fields, reads: n.reads(), newChange: newChange}
}

// networkMTU has only two values. So a member with an old state often concludes that a change has nothing to do.
func networkMTU(id string) *object {
	n := oneNetwork{id, func(n *networkJSON) values { return values{strconv.Itoa(n.MTU)} }}
	newChange := func(r *rand.Rand, _ int) (c change) {
		mtu := 1400 + 100*r.IntN(2)
		c.sets[0] = strconv.Itoa(mtu)
		if c.request = n.frontEnd(http.MethodPost, jsonObject{"mtu": mtu}); r.IntN(2) == 0 {
			body := jsonObject{"id": id, "set": []string{"mtu"}, "mtu": mtu}
			c.request = request{adminAPI, http.MethodPatch, "/v1/networks", body, n.parse}
		}
		return c
	}
	return &object{name: "MTU of a network", fields: []string{"mtu"}, reads: n.reads(), newChange: newChange}
}

// networkName is a name that clients compete for: they create a network with it, and delete the one that they saw last.
func networkName() *object {
	const name = "contested"
	holder := func(n *networkJSON) record { return record{values: values{n.Extra.Description, n.ID}} }
	parseCreated := func(body []byte) (record, error) {
		var created networkJSON
		err := json.Unmarshal(body, &created)
		return holder(&created), err
	}
	parseList := func(body []byte) (record, error) {
		var list struct{ Networks []networkJSON }
		err := json.Unmarshal(body, &list)
		found := record{values: values{none, none}}
		for i := range list.Networks {
			if n := &list.Networks[i]; n.Name == name && found.values[0] != none {
				return record{}, fmt.Errorf("%w: %s and %s", errTwins, found.values[1], n.ID)
			} else if n.Name == name {
				found = holder(n)
			}
		}
		return found, err
	}
	o := &object{
		name: "name of a network", fields: []string{"description", "id"},
		reads: []request{{adminAPI, http.MethodGet, "/v1/networks", nil, parseList}},
	}
	o.newChange = func(r *rand.Rand, serial int) change {
		if last := o.lastSeen.Load().values; last[0] != none && r.IntN(2) == 0 {
			return change{
				api: adminAPI, method: http.MethodDelete, path: "/v1/networks/" + last[1],
				requires: last[0], sets: values{none, none},
			}
		}
		body := jsonObject{"set": []string{"name", "extra"}, "name": name, "extra": jsonObject{"description": unique(serial)}}
		return change{
			request:  request{adminAPI, http.MethodPost, "/v1/networks", body, parseCreated},
			requires: none, sets: values{unique(serial), anyValue},
			creates: true,
		}
	}
	return o
}
