package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
)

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

// manyDevices are renamed together. With long names, the change needs more than one log entry.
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
		return record{values{strings.TrimRight(all[0].Name, "x")}, all[0].Revision}, nil
	}
	newChange := func(r *rand.Rand, serial int) (c change) {
		c.sets[0], c.invalid = unique(serial), serial != 0 && r.IntN(5) == 0
		name := c.sets[0]
		if serial != 0 && r.IntN(2) == 0 {
			name += strings.Repeat("x", 115)
		}
		var devices []jsonObject
		for i := range uint64(count) {
			devices = append(devices, jsonObject{"address": fmt.Sprintf("%x", firstAddress+i), "set": []string{"name"}, "name": name})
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
