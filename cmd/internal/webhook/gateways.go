package webhook

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// maxGatewaysDown limits what the queue remembers. Further gateways are told when earlier ones are back.
const maxGatewaysDown = 200

type gatewayData struct {
	Network vl2.NetworkID `json:"network"`
	Address vl1.Address   `json:"address"`
	Name    string        `json:"name"`
	Since   time.Time     `json:"since"`
}

// gatewayChanges returns an event for the gateways that have gone down, and one for those that are up again. One that keeps failing stays
// down until it has stayed well.
func gatewayChanges(state *fsm.State, now time.Time, gateways []netadmin.GatewayOf, next *records.Told) (events []records.Event) {
	var down, up []gatewayData
	var told []string
	for _, g := range gateways {
		key, data := g.Network.ID.String()+g.Address.String(), gatewayData{g.Network.ID, g.Address, g.Name, g.Since}
		switch wasTold := slices.Contains(next.GatewaysDown, key); {
		case wasTold && g.State == admin.GatewayUp:
			up = append(up, data)
		case wasTold:
			told = append(told, key)
		case g.State == admin.GatewayDown && len(next.GatewaysDown)+len(down) < maxGatewaysDown:
			down, told = append(down, data), append(told, key)
		}
	}
	next.GatewaysDown = told
	add := func(kind, what string, all []gatewayData) {
		if len(all) == 0 {
			return
		}
		network := all[0].Network.String()
		if n, ok := state.Networks.Network(all[0].Network); ok {
			network = strings.TrimSpace(network + " " + input.Clip(n.Name))
		}
		text := fmt.Sprintf("Gateway %s of network %s is %s.", input.Clip(all[0].Name), network, what)
		if len(all) > 1 {
			text += fmt.Sprintf(" So are %d more.", len(all)-1)
		}
		data := map[string]any{"count": len(all), "gateways": all[:min(len(all), maxListed)]}
		events = append(events, newEvent(state, now, kind, text, data))
	}
	add(problem.EventGatewayDown, "down", down)
	add("device.gateway_up", "up again", up)
	return events
}
