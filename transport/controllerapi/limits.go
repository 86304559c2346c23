package controllerapi

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/loose"
)

// NetworkExcess describes the parts of a network's record that are too large, each with its limit. [ReadNetwork] cuts them.
func NetworkExcess(body map[string]any) []string {
	var e excess
	dns, _ := body["dns"].(map[string]any)
	e.text("name", body["name"])
	e.text("dns.domain", dns["domain"])
	e.list("dns.servers", dns["servers"], vl2.MaxDNSServers)
	e.list("routes", body["routes"], vl2.MaxRoutes)
	e.list("ipAssignmentPools", body["ipAssignmentPools"], maxPools)
	e.list("relays", body["relays"], vl2.MaxSpecialists)
	e.extras(networkExtras(body))
	return e
}

// DeviceExcess is [NetworkExcess] for a device and [ReadDevice].
func DeviceExcess(body map[string]any) []string {
	var e excess
	e.text("name", body["name"])
	e.list("ipAssignments", body["ipAssignments"], maxDeviceAddresses)
	e.list("tags", body["tags"], vl2.MaxTags)
	e.list("capabilities", body["capabilities"], vl2.MaxCapabilities)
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

func (e *excess) text(key string, v any) {
	e.check(key, len(loose.String(v, "")), vl2.MaxNameLen, "bytes")
}

func (e *excess) list(key string, v any, most int) {
	l, _ := v.([]any)
	e.check(key, len(l), most, "entries")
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
