package webhook

import (
	"cmp"
	"fmt"
	"time"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/lastseen"
	"github.com/rootd/rootd/transport/human"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/problem"
)

const eventDeviceOnline = "device.online"

type watchedData struct {
	lastseen.Key
	Name     string    `json:"name,omitempty"`
	LastSeen time.Time `json:"last_seen,omitzero"`
}

// watchChanges returns an event for each new notice about watched devices.
func watchChanges(state *fsm.State, now time.Time, next *records.Told) (events []records.Event) {
	for _, notice := range lastseen.ReadLedger(state.Records).Notices {
		if notice.At <= next.WatchedSince {
			continue
		}
		next.WatchedSince = notice.At
		devices := make([]watchedData, len(notice.Devices))
		for i, d := range notice.Devices {
			devices[i] = watchedData{Key: d.Key, Name: d.Name}
			if d.LastSeen != 0 {
				devices[i].LastSeen = time.UnixMilli(d.LastSeen).UTC().Truncate(time.Second)
			}
		}
		kind := problem.EventDeviceOffline
		if notice.IsBack {
			kind = eventDeviceOnline
		}
		data := map[string]any{"count": notice.Count, "devices": devices}
		events = append(events, newEvent(state, now, kind, watchText(state, &notice, devices), data))
	}
	return events
}

// watchText returns the message for a chat.
func watchText(state *fsm.State, notice *lastseen.Notice, devices []watchedData) string {
	condition := "offline"
	if notice.IsBack {
		condition = "back online"
	}
	var names []string
	for _, d := range devices[:min(len(devices), maxListed)] {
		names = append(names, input.Clip(cmp.Or(d.Name, d.Address.String())))
	}
	list := human.ListOf(names, notice.Count)
	if len(devices) != 1 {
		return fmt.Sprintf("%d devices are %s: %s.", notice.Count, condition, list)
	}
	d := devices[0]
	network := d.Network.String()
	if n, ok := state.Networks.Network(d.Network); ok {
		network = input.Clip(cmp.Or(n.Name, network))
	}
	text := fmt.Sprintf("Device %s in network %s is %s.", list, network, condition)
	if !notice.IsBack && !d.LastSeen.IsZero() {
		text += " It was last seen at " + d.LastSeen.Format(admission.TimeFormat) + "."
	}
	return text
}
