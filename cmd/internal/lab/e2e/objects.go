package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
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

// Names of the objects that tests refer to.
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
