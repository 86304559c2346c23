package e2e

import "testing"

const cityDatabase = "../../../../geo/mmdb/testdata/GeoLite2-City-Test.mmdb"

func TestOneTokenForSeveralMachines(t *testing.T) {
	t.Parallel()
	first := firstMember(t, "m1")
	first.refuses("not a database", "geo", "set", "../../../../README.md")
	first.must("geo", "set", cityDatabase)
	token, before := first.token("--uses", "2"), first.status().Raft.Term
	for _, m := range []*machine{newMachine(t, "m2"), newMachine(t, "m3")} {
		m.must(m.at("join", token)...)
		m.start()
		if now := first.status().Raft.Term; m.name == "m2" && now != before {
			t.Errorf("the second member has cost an election: term %d, was %d", now, before)
		}
		m.awaitOutput("51.5", "geo", "lookup", "81.2.69.142") // London
	}
	late := newMachine(t, "m4")
	late.refuses("used", late.at("join", token)...)
}
