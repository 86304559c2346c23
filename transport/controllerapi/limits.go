package controllerapi

import (
	"fmt"
	"net/http"
	"reflect"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/internal/limits"
	"github.com/rootd/rootd/transport/vl2/loose"
)

// The limits of a record are those of the admin API, under the keys of ZeroTier's controller.
var (
	networkLimits = renamed[admin.NetworkSettings](
		"name", "name", "dns", "dns", "routes", "routes", "ipAssignmentPools", "pools", "relays", "relays",
		"rules", "rules", "tags", "tags", "capabilities", "capabilities")
	deviceLimits = renamed[admin.DeviceSettings]("name", "name", "ipAssignments", "addresses", "tags", "tags", "capabilities", "capabilities")
)

// renamed returns the limits of some fields of T. Each pair is a key of a record, and the name of its field in the admin API.
func renamed[T any](pairs ...string) *limits.Shape {
	settings, record := limits.Of(reflect.TypeFor[T]()), &limits.Shape{Kind: limits.Object}
	for i := 0; i < len(pairs); i += 2 {
		record.Fields = append(record.Fields, limits.Field{Name: pairs[i], Shape: settings.Field(pairs[i+1]).Shape})
	}
	return record
}

// NetworkExcess describes the parts of a network's record that are too large, each with its limit. [ReadNetwork] cuts them.
func NetworkExcess(body map[string]any) []string {
	var e excess
	e.record("", networkLimits, body)
	e.extras(networkExtras(body))
	return e
}

// DeviceExcess is [NetworkExcess] for a device and [ReadDevice].
func DeviceExcess(body map[string]any) []string {
	var e excess
	e.record("", deviceLimits, body)
	_, extra := readDevice(body)
	e.extras(extra)
	return e
}

type excess []string

func (e *excess) check(what string, size, most int, unit string) {
	if size > most {
		*e = append(*e, fmt.Sprintf("%s: %d %s, at most %d", what, size, unit, most))
	}
}

func (e *excess) record(prefix string, shape *limits.Shape, body map[string]any) {
	for _, f := range shape.Fields {
		switch key, v := prefix+f.Name, body[f.Name]; f.Kind {
		case limits.Text:
			e.check(key, len(loose.String(v, "")), f.Max, "bytes")
		case limits.List:
			entries, _ := v.([]any)
			e.check(key, len(entries), f.Max, "entries")
		case limits.Object:
			inner, _ := v.(map[string]any)
			e.record(key+".", f.Shape, inner)
		}
	}
}

func (e *excess) extras(fields extras) {
	e.check("fields that only the front end knows", len(fields.patch()), maxExtras, "bytes")
}

func refuseExcess(all []string) error {
	if len(all) == 0 {
		return nil
	}
	return &failure{status: http.StatusBadRequest, why: "too large, so nothing was changed: " + strings.Join(all, "; ")}
}
