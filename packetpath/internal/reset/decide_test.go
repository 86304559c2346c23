package reset

import "testing"

func TestDecide(t *testing.T) {
	var (
		serving     = Member{}
		withFailure = Member{OtherHasFailed: true}
		withdrawn   = Member{Role: Withdrawn}
		outnumbered = Member{Role: Outnumbered, OtherHasFailed: true}
	)
	for _, c := range []struct {
		name   string
		reason Reason
		device Device
		member Member
		want   Decision
	}{
		{"a standby offers itself to a device of another member", MemberLost, Device{Place: Elsewhere}, serving, Begin},
		{"the last member offers itself, too", MemberLost, Device{Place: Elsewhere}, outnumbered, Begin},
		{"an offer needs a path", Failover, Device{Line: NoPath}, serving, Drop},
		{"a broken family is reset through the other one", FamilyBroken, Device{}, serving, Begin},
		{"a device has arrived", FailoverArrived, Device{WasJustCalled: true}, serving, Begin},
		{"it has gone on", FailoverArrived, Device{Place: Elsewhere}, serving, Drop},
		{"its keepalive confirms the failover", ArrivalUnconfirmed, Device{}, serving, Drop},
		{"no keepalive confirms it", ArrivalUnconfirmed, Device{Keepalive: Missed}, serving, Begin},

		{"its former member has failed", FormerMemberFailed, Device{}, withFailure, Begin},
		{"it is just dropping that path", FormerMemberFailed, Device{WasJustCalled: true}, withFailure, Drop},
		{"it is this member that is cut off", FormerMemberFailed, Device{}, outnumbered, Drop},
		{"it has just come, without keepalives", MemberFailedAtArrival, Device{Keepalive: MissedTwice}, withFailure, Begin},
		{"it has just come, and relays here", MemberFailedAtArrival, Device{}, withFailure, Drop},
		{"an old client never sends keepalives", MemberFailedAtArrival, Device{Client: Old, Keepalive: MissedTwice}, withFailure, Drop},

		{"the keepalive was only late", KeepaliveMissing, Device{}, withFailure, Drop},
		{"one is missing while a member has failed", KeepaliveMissing, Device{Keepalive: Missed}, withFailure, Begin},
		{"loss may explain it", KeepaliveMissing, Device{Keepalive: Missed, Line: Lossy}, withFailure, Drop},
		{"the others have taken it", KeepaliveMissing, Device{Keepalive: Missed}, outnumbered, Drop},
		{"it knows no other member", KeepaliveMissing, Device{Keepalive: MissedTwice}, serving, Drop},
		{"it knows another one", KeepaliveMissing, Device{Keepalive: Missed, Arrival: ByItself}, serving, AwaitNext},
		{"and misses two", KeepaliveMissing, Device{Keepalive: MissedTwice, Arrival: ByItself}, serving, Begin},

		{"a peer has restarted", PeerRestarted, Device{}, serving, Begin},
		{"the others may have taken the device", PeerRestarted, Device{}, outnumbered, Owe},
		{"they have not, so they are dead", PeerRestarted, Device{HasStayed: true}, outnumbered, Begin},
		{"a device on TCP has no direct paths", PeerRestarted, Device{Line: OnTCP}, serving, Drop},
		{"a device without a path is reset later", PeerRestarted, Device{Line: NoPath}, serving, Owe},
		{"so is one that is leaving", HubChanged, Device{Place: Leaving}, serving, Owe},
		{"the target resets one that has left", HubChanged, Device{Place: HandedOff}, serving, PassOn},
		{"the sender's log was behind", PeerRoamed, Device{Place: Elsewhere}, serving, PassOn},
		{"a reset is not passed back", PassedOn, Device{Place: Elsewhere}, serving, Begin},

		{"a sweep of old clients", RootMemberFailed, Device{Client: Old, Keepalive: MissedTwice}, serving, Begin},
		{"leaves current ones to their root", RootMemberFailed, Device{Keepalive: MissedTwice}, serving, Drop},
		{"a device may use the failed root", RootFailed, Device{Keepalive: MissedTwice}, serving, Begin},
		{"a device relays here", RootFailed, Device{}, serving, Spare},
		{"and turns away later", TurnedAway, Device{Keepalive: Missed}, serving, Begin},
		{"perhaps to a member that has taken it", TurnedAway, Device{Keepalive: Missed}, outnumbered, Owe},
		{"a sweep of all", RootBack, Device{}, serving, Begin},
		{"a sweep includes devices on TCP", MemberBack, Device{Line: OnTCP}, serving, Begin},
		{"another member sweeps its own devices", RootBack, Device{Place: Elsewhere}, serving, Drop},
		{"a handoff may fail", RootBack, Device{Place: Leaving}, serving, Owe},
		{"the target's sweep may be over", RootBack, Device{Place: HandedOff}, serving, PassOn},
		{"a member that cannot relay revives no path", RootBack, Device{}, withdrawn, Drop},
	} {
		if got := Decide(c.reason, c.device, c.member); got != c.want {
			t.Errorf("%s: %v is decided as %d, want %d", c.name, c.reason, got, c.want)
		}
	}
}

func TestFencedMembersAndOtherPeersHaveNoResets(t *testing.T) {
	device := Device{Keepalive: MissedTwice}
	for r := range All.Each {
		if got := Decide(r, device, Member{Role: Fenced, OtherHasFailed: true}); got != Drop {
			t.Errorf("%v at a fenced member is decided as %d", r, got)
		}
		if got := Decide(r, Device{Client: NoClient, Keepalive: MissedTwice}, Member{OtherHasFailed: true}); got != Drop {
			t.Errorf("%v for a peer that is no client is decided as %d", r, got)
		}
	}
}
