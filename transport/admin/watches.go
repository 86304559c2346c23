package admin

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/input"
)

// TagWatch reports each authorized device with a tag when it has been offline for some time.
type TagWatch struct {
	Tag     DeviceTag `json:"tag"`
	Seconds uint32    `json:"seconds"` // 180 or more
}

// ParseWatch reads a tag and a duration, such as "role=server 10m".
func (n *Network) ParseWatch(text string) (w TagWatch, err error) {
	tag, duration, _ := strings.Cut(strings.TrimSpace(text), " ")
	w.Tag, err = n.FindTag(tag)
	if err != nil {
		return w, err
	}
	w.Seconds, err = ParseShortSeconds(strings.TrimPrefix(strings.TrimSpace(duration), "after "))
	if err == nil && w.Seconds == 0 {
		err = fmt.Errorf("watch %q: write the tag and how long a device may be offline, such as %q", text, tag+" 10m")
	}
	return w, err
}

// WatchTexts returns the watches of the network as [Network.ParseWatch] reads them.
func (n *Network) WatchTexts() (texts []string) {
	for _, w := range n.Watches {
		tag := n.TagText(w.Tag)
		if back, err := n.FindTag(tag); err != nil || back != w.Tag || len(SplitWords(tag)) != 1 { // rules in JSON can have any names
			tag = fmt.Sprintf("%d=%d", w.Tag.ID, w.Tag.Value)
		}
		texts = append(texts, tag+" "+SecondsText(w.Seconds))
	}
	return texts
}

// FindTag is like [Network.ParseTag]. It also takes a value alone, such as "server" for role=server, if only one tag has that value. And it
// takes the numbers of a tag that the network no longer declares.
func (n *Network) FindTag(text string) (DeviceTag, error) {
	if name, value, hasName := strings.Cut(text, "="); hasName {
		id, idErr := strconv.ParseUint(name, 10, 32)
		number, valueErr := strconv.ParseUint(value, 10, 32)
		if idErr == nil && valueErr == nil {
			return DeviceTag{ID: uint32(id), Value: uint32(number)}, nil
		}
		return n.ParseTag(text)
	}
	var found []DeviceTag
	var known []string
	for _, t := range n.Tags {
		for _, v := range t.Values {
			known = append(known, v.Name)
			if strings.EqualFold(v.Name, text) {
				found = append(found, DeviceTag{ID: t.ID, Value: v.Value})
			}
		}
	}
	switch similar := input.Similar(text, known); {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return DeviceTag{}, fmt.Errorf("several tags have the value %q: write NAME=VALUE, such as %s", text, n.TagText(found[0]))
	case similar != "":
		return DeviceTag{}, fmt.Errorf("no tag has the value %q: did you mean %s?", text, similar)
	}
	return DeviceTag{}, fmt.Errorf("no tag has the value %q: declare it in the policy, with a line such as %q", text, "tag role is "+text)
}

// hasTag reports whether a device has a value of a tag: as its own, by default, or among its flags.
func (n *Network) hasTag(d *Device, wanted DeviceTag) bool {
	var declared NetworkTag
	if i := slices.IndexFunc(n.Tags, func(t NetworkTag) bool { return t.ID == wanted.ID }); i >= 0 {
		declared = n.Tags[i]
	}
	value := declared.Default
	if i := slices.IndexFunc(d.Tags, func(t DeviceTag) bool { return t.ID == wanted.ID }); i >= 0 {
		value = &d.Tags[i].Value
	}
	if value == nil {
		return false
	}
	isFlag := slices.ContainsFunc(declared.Values, func(v TagValue) bool { return v.Flag && v.Value&wanted.Value != 0 })
	return *value == wanted.Value || isFlag && *value&wanted.Value == wanted.Value
}

// TagTexts returns the names of the tags of a device.
func (n *Network) TagTexts(d *Device) (texts []string) {
	for _, t := range d.Tags {
		texts = append(texts, n.TagNames(t))
	}
	return texts
}
