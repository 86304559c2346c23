package console

// pages returns all pages.
func pages() []*page {
	return []*page{overview(), networkList(), networkDevices(), networkSettings(), networkServices(), networkRules(), networkDevice(), peerList(), peerDetails(), planet(), planetFile(), worldMap(), changeList()}
}

// item is an entry of the menu.
type item struct{ Path, Title string }

func menu() []item {
	return []item{{"/", "Overview"}, {"/networks", "Networks"}, {"/devices", "Devices"}, {"/map", "Map"}, {"/planet", "Planet"}, {"/changes", "Changes"}}
}
