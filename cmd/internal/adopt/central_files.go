package adopt

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/loose"
)

// CentralFiles collects answers of Central that were saved, in any order and any number of files.
type CentralFiles struct {
	networks  map[vl2.NetworkID]*CentralNetwork
	members   map[vl2.NetworkID][]object // 0: neither the member nor its file names the network
	flowRules map[vl2.NetworkID]object
}

var idInName = regexp.MustCompile(`(?i)(?:^|[^0-9a-z])([0-9a-f]{16})(?:$|[^0-9a-z])`)

// Add reads a file. Its name tells the network where the answers do not, if it has that ID.
func (f *CentralFiles) Add(name string, content []byte) error {
	if f.networks == nil {
		f.networks, f.members, f.flowRules = map[vl2.NetworkID]*CentralNetwork{}, map[vl2.NetworkID][]object{}, map[vl2.NetworkID]object{}
	}
	var named vl2.NetworkID
	if ids := idInName.FindAllStringSubmatch(name, -1); ids != nil {
		named, _ = vl2.ParseNetworkID(strings.ToLower(ids[len(ids)-1][1])) // it has 16 digits
	}
	values, err := decodeAnswers(content)
	for i := 0; i < len(values) && err == nil; i++ {
		err = f.add(values[i], named)
	}
	if err != nil {
		return centralError{fmt.Errorf("%s: %w", name, err)}
	}
	return nil
}

var httpHeader = regexp.MustCompile(`(?s)^(HTTP/\d.*?\n\n)+`)

// decodeAnswers reads one JSON value or several, as editors, shells, curl -i and jq save them.
func decodeAnswers(content []byte) (values []any, err error) {
	text, err := input.Text(content)
	if err != nil {
		return nil, err
	}
	text = strings.TrimSpace(httpHeader.ReplaceAllString(text, ""))
	if !strings.HasPrefix(text, "{") && !strings.HasPrefix(text, "[") {
		return nil, errors.New("it is not JSON; rootctl network device import reads a CSV table")
	}
	var single json.RawMessage
	if input.JSON([]byte(text), &single) == nil {
		text = string(single)
	}
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	for {
		var value any
		switch err := d.Decode(&value); {
		case errors.Is(err, io.EOF):
			return values, nil
		case errors.Is(err, io.ErrUnexpectedEOF):
			return nil, errors.New("its JSON is cut short")
		case err != nil:
			return nil, jsonLine(text, err)
		}
		values = append(values, value)
	}
}

func jsonLine(text string, err error) error {
	if e, ok := errors.AsType[*json.SyntaxError](err); ok && int(e.Offset) <= len(text) {
		return fmt.Errorf("line %d: %w", 1+strings.Count(text[:e.Offset], "\n"), err)
	}
	return err
}

// wrappers are the fields in which the new API, PowerShell and people's scripts put answers.
var wrappers = []string{"network", "networks", "members", "items", "data", "value", "flowRule"}

// add takes an answer apart. within is the network that its surroundings name, or 0.
func (f *CentralFiles) add(value any, within vl2.NetworkID) error {
	if list, isList := value.([]any); isList {
		if len(list) == 0 { // a network without members
			f.members[within] = append(f.members[within], []object{}...)
		}
		for _, item := range list {
			if err := f.add(item, within); err != nil {
				return err
			}
		}
		return nil
	}
	m, _ := value.(object)
	id, notNetwork := vl2.ParseNetworkID(strings.ToLower(loose.String(m["id"], "")))
	switch {
	case m["nodeId"] != nil || m["deviceId"] != nil || memberKey.MatchString(loose.String(m["id"], "")):
		_, network, err := memberID(m)
		f.members[cmp.Or(network, within)] = append(f.members[cmp.Or(network, within)], m)
		return err
	case m["kind"] == "custom" || m["kind"] == "isolation":
		network, _ := vl2.ParseNetworkID(loose.String(m["networkId"], "")) // it may be missing
		f.flowRules[cmp.Or(network, within)] = m
		return nil
	case notNetwork == nil && m["config"] != nil:
		return f.addNetwork(id, m)
	case !slices.ContainsFunc(wrappers, func(key string) bool { return m[key] != nil }):
		shown, _ := json.Marshal(value) // it was read from JSON
		return fmt.Errorf("this is not a network with its config, a member or a flow rule of Central: %s", input.Clip(string(shown)))
	}
	if network, ok := m["network"].(object); ok {
		within, _ = vl2.ParseNetworkID(loose.String(network["id"], "")) // that record reports a wrong one
	}
	return cmp.Or(checkLastPage(m), f.addWrapped(m, within))
}

var memberKey = regexp.MustCompile(`^[0-9a-fA-F]{16}-`)

func (f *CentralFiles) addNetwork(id vl2.NetworkID, m object) error {
	record := maps.Clone(m)
	delete(record, "members")
	delete(record, "flowRule")
	// Counters and clocks differ between the list and the network itself.
	if other := f.networks[id]; other != nil && !sameJSON(other.record["config"], record["config"]) {
		return fmt.Errorf("network %s is there twice, with other settings: use only the newest file", id)
	}
	f.networks[id] = &CentralNetwork{ID: id, record: record}
	return f.addWrapped(object{"members": m["members"], "flowRule": m["flowRule"]}, id)
}

func (f *CentralFiles) addWrapped(m object, within vl2.NetworkID) error {
	for _, key := range wrappers {
		if m[key] == nil {
			continue
		}
		if err := f.add(m[key], within); err != nil {
			return err
		}
	}
	return nil
}

// checkLastPage refuses a list that goes on. Central has no pages today, and a part would pass for the whole.
func checkLastPage(m object) error {
	for key, value := range m {
		isPointer := strings.HasPrefix(key, "next") || key == "hasMore"
		if isPointer && value != nil && value != "" && value != false {
			return fmt.Errorf("the list goes on (%q), and only its first page was read", input.Clip(key))
		}
	}
	return nil
}

// Networks returns the networks with their members, by ID.
func (f *CentralFiles) Networks() (all []*CentralNetwork, err error) {
	if len(f.networks) == 0 {
		return nil, errors.New("the files have no network: add the answer of GET /network/ID")
	}
	for id, members := range f.members {
		if id != 0 && len(members) > 0 && f.networks[id] == nil {
			return nil, fmt.Errorf("the files have members of network %s, but not that network: add the answer of GET /network/%[1]s", id)
		}
	}
	unplaced, hasUnplaced := f.members[0]
	if len(f.networks) > 1 && (len(unplaced) > 0 || f.flowRules[0] != nil) {
		return nil, errors.New("a file of members or rules does not name its network: put the ID of the network into the name of the file")
	}
	for _, id := range slices.Sorted(maps.Keys(f.networks)) {
		n := f.networks[id]
		members, isListed := f.members[id]
		n.members, n.flowRule = slices.Concat(members, unplaced), f.flowRules[id]
		if n.flowRule == nil {
			n.flowRule = f.flowRules[0]
		}
		total, isCounted := n.memberCount()
		n.HasMembers = isListed || hasUnplaced && len(f.networks) == 1 || isCounted && total == 0
		all = append(all, n)
	}
	return all, nil
}
