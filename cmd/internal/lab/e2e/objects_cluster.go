package e2e

import (
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
)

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
