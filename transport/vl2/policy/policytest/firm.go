package policytest

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// The size of [Firm].
const (
	People  = 500
	Servers = 40
)

// Person returns the name of one of the [People].
func Person(number int) string { return fmt.Sprintf("person%d@example.com", number) }

// Firm returns a policy of 100 sentences about 25 teams of people, the devices server0, server1 and so on, and ranges in 10.0.0.0/12.
// The first team is in all sentences, and no two of them have the same ports.
func Firm(r *rand.Rand) string {
	const teams = 25
	var text strings.Builder
	for team := range teams {
		var people []string
		for i := team; i < People; i += teams {
			people = append(people, Person(i))
		}
		fmt.Fprintf(&text, "group team%d is %s\n", team, strings.Join(people, ", "))
	}
	text.WriteString("everybody reaches their own devices\nteam0 reaches everybody on ssh, icmp\n")
	text.WriteString("everybody reaches internet on http, https\n")
	for i := range 97 {
		target := fmt.Sprintf("server%d and server%d", r.IntN(Servers), r.IntN(Servers))
		if i%2 == 0 {
			target = fmt.Sprintf("10.%d.%d.0/24 and 10.%d.%[2]d.0/24", r.IntN(8), i, 10+r.IntN(6))
		}
		fmt.Fprintf(&text, "team0, team%d and team%d reach %s on https, tcp/%d, icmp\n", r.IntN(teams), r.IntN(teams), target, 2000+2*i)
	}
	return text.String()
}
