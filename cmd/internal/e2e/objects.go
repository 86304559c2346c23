package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
)

// object is a part of the cluster's state that is independent of all others, so its history is checked alone.
type object struct {
	name      string
	fields    []string // names of its values
	expensive bool     // its requests cost much CPU time
	reads     []request
	// newChange returns a random change. No other change has its serial number, so a value made from it shows which change wrote it.
	newChange func(r *rand.Rand, serial int) change

	initial  record
	lastSeen atomic.Pointer[record]
}

// change is a request, and what it means.
type change struct {
	request
	effect
	creates bool // rootd chooses an ID, which only the answer shows
}

func (o *object) describe(r record) string {
	var parts []string
	for i, name := range o.fields {
		if r.values[i] != "" {
			parts = append(parts, name+"="+r.values[i])
		}
	}
	if r.revision != 0 {
		parts = append(parts, fmt.Sprint("revision=", r.revision))
	}
	return strings.Join(parts, " ")
}

// Names of the objects.
const (
	objectDevice        = "device"
	objectDeviceFields  = "fields of a device"
	objectNetworkFields = "fields of a network"
)

var (
	errCutShort    = errors.New("the list is cut short")
	errHalfChanged = errors.New("the devices have different names, although every change names all of them")
	errTwins       = errors.New("several networks have the name")
)

// createObjects creates all objects at a member that is still alone, and reads their first state.
func createObjects(ctx context.Context, at *endpoint) ([]*object, error) {
	must := func(q *request) (body []byte, err error) {
		err = eventually(ctx, q.method+" "+q.path, func(ctx context.Context) error {
			answer, err := at.send(ctx, q, "")
			if body = answer.body; err == nil && !answer.succeeded() {
				return fmt.Errorf("status %d: %s", answer.status, answer.body)
			}
			return err
		})
		return body, err
	}
	var ids [4]string
	for i := range ids {
		var created struct{ ID string }
		body, err := must(&request{api: frontEndAPI, method: http.MethodPost, path: "/controller/network", body: jsonObject{"mtu": 1300}})
		if err := cmp.Or(err, json.Unmarshal(body, &created)); err != nil {
			return nil, err
		}
		ids[i] = created.ID
	}
	objects := []*object{
		device(ids[0]), deviceFields(ids[0]), networkFields(ids[1]), networkMTU(ids[2]), manyDevices(ids[3]),
		networkName(), setting(), accessRules(),
	}
	for _, o := range objects {
		o.lastSeen.Store(&record{values: values{none}})
		first := o.newChange(rand.New(rand.NewPCG(0, 0)), 0) // devices exist only after a change
		if _, err := must(&first.request); err != nil {
			return nil, err
		}
		body, err := must(&o.reads[0])
		if err != nil {
			return nil, err
		}
		if o.initial, err = o.reads[0].parse(body); err != nil {
			return nil, fmt.Errorf("read %s: %w", o.name, err)
		}
	}
	return objects, nil
}

func unique(serial int) string { return fmt.Sprint("v", serial) }

// deviceJSON is a device in the form of either API.
type deviceJSON struct {
	Name        string
	Authorized  bool
	Revision    uint64
	Description string
	Room        string
	Extra       struct{ Description, Room string }
}

// parseDevices reads any answer that has devices: one device, a list, or the lines of a stream.
func parseDevices(body []byte) (all []deviceJSON, err error) {
	streamOpen := false
	for decoder := json.NewDecoder(bytes.NewReader(body)); decoder.More(); {
		var part struct {
			deviceJSON
			Device        *deviceJSON
			Devices, Data []deviceJSON
			End, Error    any
		}
		if err := decoder.Decode(&part); err != nil {
			return nil, err
		}
		all = append(append(all, part.Devices...), part.Data...)
		if part.Revision != 0 {
			all = append(all, part.deviceJSON)
		}
		if part.Device != nil {
			all = append(all, *part.Device)
		}
		streamOpen = part.Device != nil || part.Error != nil
	}
	if streamOpen {
		return nil, errCutShort
	}
	return all, nil
}

// oneDevice has the requests for a device.
type oneDevice struct {
	network, address string
	values           func(*deviceJSON) values
}

func (d oneDevice) parse(body []byte) (record, error) {
	all, err := parseDevices(body)
	if err != nil || len(all) == 0 {
		return record{values: values{none}}, err
	}
	return record{d.values(&all[0]), all[0].Revision}, nil
}

func (d oneDevice) frontEnd(method string, body any) request {
	return request{frontEndAPI, method, "/controller/network/" + d.network + "/member/" + d.address, body, d.parse}
}

func (d oneDevice) patch(fields jsonObject, set ...string) request {
	fields["address"], fields["set"] = d.address, set
	return request{adminAPI, http.MethodPatch, "/v1/networks/devices", jsonObject{"network": d.network, "devices": []any{fields}}, d.parse}
}

func (d oneDevice) reads() []request {
	list := request{adminAPI, http.MethodGet, "/v1/networks/" + d.network + "/devices?prefix=" + d.address, nil, d.parse}
	return []request{list, d.frontEnd(http.MethodGet, nil)}
}

// device is authorized and shut out. Each change sets all its fields, so merging cannot go wrong here.
func device(network string) *object {
	d := oneDevice{network, "8a00000001", func(d *deviceJSON) values { return values{d.Name, strconv.FormatBool(d.Authorized)} }}
	newChange := func(r *rand.Rand, serial int) change {
		name, authorized := unique(serial), r.IntN(2) == 0
		fields, sets := jsonObject{"name": name, "authorized": authorized}, effect{sets: values{name, strconv.FormatBool(authorized)}}
		if r.IntN(2) == 0 {
			return change{request: d.frontEnd(http.MethodPost, fields), effect: sets}
		}
		return change{request: d.patch(fields, "name", "authorized"), effect: sets}
	}
	return &object{name: objectDevice, fields: []string{"name", "authorized"}, reads: d.reads(), newChange: newChange}
}

// deviceFields is a device whose fields change one at a time. Only front ends know two of them.
func deviceFields(network string) *object {
	fields := []string{"name", "description", "room"}
	d := oneDevice{network, "8a00000002", func(d *deviceJSON) values {
		return values{cmp.Or(d.Name, none), cmp.Or(d.Description, d.Extra.Description, none), cmp.Or(d.Room, d.Extra.Room, none)}
	}}
	newChange := func(r *rand.Rand, serial int) (c change) {
		i := r.IntN(len(fields))
		c.sets[i] = unique(serial)
		if c.request = d.frontEnd(http.MethodPost, jsonObject{fields[i]: c.sets[i]}); fields[i] == "name" {
			c.request = d.patch(jsonObject{"name": c.sets[i]}, "name")
		}
		return c
	}
	return &object{name: objectDeviceFields, fields: fields, reads: d.reads(), newChange: newChange}
}

// manyDevices are renamed together. There are more of them than one ordinary log entry holds.
func manyDevices(network string) *object {
	const count, firstAddress = 1100, 0x8b00000000
	parse := func(body []byte) (record, error) {
		all, err := parseDevices(body)
		if err != nil || len(all) == 0 {
			return record{values: values{none}}, err
		}
		names := map[string]int{}
		for i := range all {
			names[all[i].Name]++
		}
		if names[all[0].Name] != count {
			return record{}, fmt.Errorf("%w: %v", errHalfChanged, names)
		}
		return record{values{all[0].Name}, all[0].Revision}, nil
	}
	newChange := func(r *rand.Rand, serial int) (c change) {
		c.sets[0], c.invalid = unique(serial), serial != 0 && r.IntN(5) == 0
		var devices []jsonObject
		for i := range uint64(count) {
			devices = append(devices, jsonObject{"address": fmt.Sprintf("%x", firstAddress+i), "set": []string{"name"}, "name": c.sets[0]})
		}
		if c.invalid { // only the state shows that this device is unknown
			devices = append(devices, jsonObject{"address": "8c00000000", "forget": true})
		}
		c.request = request{adminAPI, http.MethodPatch, "/v1/networks/devices", jsonObject{"network": network, "devices": devices}, parse}
		return c
	}
	reads := []request{
		{adminAPI, http.MethodGet, "/v1/networks/" + network + "/devices", nil, parse},
		{frontEndAPI, http.MethodGet, "/unstable/controller/network/" + network + "/member", nil, parse},
	}
	return &object{name: "many devices", fields: []string{"name"}, expensive: true, reads: reads, newChange: newChange}
}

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
			c.request = request{adminAPI, http.MethodPatch, "/v1/networks", jsonObject{"id": id, "set": []string{"mtu"}, "mtu": mtu}, n.parse}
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
				request: request{api: adminAPI, method: http.MethodDelete, path: "/v1/networks/" + last[1]},
				effect:  effect{requires: last[0], sets: values{none, none}},
			}
		}
		body := jsonObject{"set": []string{"name", "extra"}, "name": name, "extra": jsonObject{"description": unique(serial)}}
		return change{
			request: request{adminAPI, http.MethodPost, "/v1/networks", body, parseCreated},
			effect:  effect{requires: none, sets: values{unique(serial), anyValue}},
			creates: true,
		}
	}
	return o
}

// setting is a setting of the cluster that has no effect without peers.
func setting() *object {
	const key, highest = "steering_moves_per_second", 100_000
	type settingJSON struct{ Key, Value string }
	parse := func(body []byte) (record, error) {
		var got struct {
			settingJSON
			Settings []settingJSON
		}
		err := json.Unmarshal(body, &got)
		for _, s := range append(got.Settings, got.settingJSON) {
			if s.Key == key {
				return record{values: values{s.Value}}, err
			}
		}
		return record{values: values{none}}, err
	}
	newChange := func(r *rand.Rand, serial int) (c change) {
		if c.sets[0] = strconv.Itoa(1 + serial%highest); r.IntN(3) == 0 {
			c.sets[0] = "1" // often there is nothing to do
		}
		if c.request = (request{adminAPI, http.MethodPut, "/v1/settings/" + key, c.sets[0], parse}); r.IntN(3) == 0 {
			body := jsonObject{"settings": []any{jsonObject{"key": key, "value": c.sets[0]}}}
			c.request = request{api: adminAPI, method: http.MethodPatch, path: "/v1/settings", body: body}
		}
		return c
	}
	reads := []request{{adminAPI, http.MethodGet, "/v1/settings", nil, parse}}
	return &object{name: "setting", fields: []string{key}, reads: reads, newChange: newChange}
}

// accessRules are the rules of two devices. A change sets one or both.
func accessRules() *object {
	addresses := []string{"8d00000001", "8d00000002"}
	parse := func(body []byte) (record, error) {
		var got struct {
			Rules []struct{ Address, Verdict, Note string }
		}
		err := json.Unmarshal(body, &got)
		found := record{values: values{none, none}}
		for _, rule := range got.Rules {
			if i := slices.Index(addresses, rule.Address); i >= 0 {
				found.values[i] = rule.Verdict + "/" + rule.Note
			}
		}
		return found, err
	}
	newChange := func(r *rand.Rand, serial int) (c change) {
		var rules []jsonObject
		for _, i := range r.Perm(len(addresses))[:1+r.IntN(len(addresses))] {
			verdict := []string{"allow", "deny", "forget"}[r.IntN(3)]
			note := []string{"", unique(serial)}[r.IntN(2)]
			if c.sets[i] = verdict + "/" + note; verdict == "forget" {
				c.sets[i], note = none, ""
			}
			rules = append(rules, jsonObject{"address": addresses[i], "verdict": verdict, "note": note})
		}
		c.request = request{api: adminAPI, method: http.MethodPatch, path: "/v1/access", body: jsonObject{"rules": rules}}
		return c
	}
	reads := []request{{adminAPI, http.MethodGet, "/v1/access", nil, parse}}
	return &object{name: "access", fields: addresses, reads: reads, newChange: newChange}
}
