package vl1

import "fmt"

// Verb is the type of the message in a packet: the low five bits of byte 27.
type Verb byte

// The verbs. The types of the messages describe their payloads.
const (
	VerbNop                  Verb = 0x00 // no payload; keeps a path alive
	VerbHello                Verb = 0x01 // see Hello
	VerbError                Verb = 0x02 // see ErrorMessage
	VerbOK                   Verb = 0x03 // see DecodeOK
	VerbWhois                Verb = 0x04 // addresses of 5 bytes
	VerbRendezvous           Verb = 0x05 // see Rendezvous
	VerbFrame                Verb = 0x06 // see Frame
	VerbExtFrame             Verb = 0x07 // between clients
	VerbEcho                 Verb = 0x08 // any bytes; the answer returns them
	VerbMulticastLike        Verb = 0x09 // groups of 18 bytes, see Group
	VerbNetworkCredentials   Verb = 0x0a // between clients
	VerbNetworkConfigRequest Verb = 0x0b // see NetworkConfigRequest
	VerbNetworkConfig        Verb = 0x0c // from controllers
	VerbMulticastGather      Verb = 0x0d // see Gather
	VerbMulticastFrame       Verb = 0x0e // between clients
	VerbPushDirectPaths      Verb = 0x10 // see DirectPath
	VerbAck                  Verb = 0x12 // between clients
	VerbQoSMeasurement       Verb = 0x13 // between clients
	VerbUserMessage          Verb = 0x14 // between clients
	VerbRemoteTrace          Verb = 0x15 // between clients
	VerbPathNegotiation      Verb = 0x16 // between clients
)

// NumVerbs is the number of values a verb can have, for counters per verb.
const NumVerbs = 0x20

var verbNames = [NumVerbs]string{
	VerbNop:                  "NOP",
	VerbHello:                "HELLO",
	VerbError:                "ERROR",
	VerbOK:                   "OK",
	VerbWhois:                "WHOIS",
	VerbRendezvous:           "RENDEZVOUS",
	VerbFrame:                "FRAME",
	VerbExtFrame:             "EXT_FRAME",
	VerbEcho:                 "ECHO",
	VerbMulticastLike:        "MULTICAST_LIKE",
	VerbNetworkCredentials:   "NETWORK_CREDENTIALS",
	VerbNetworkConfigRequest: "NETWORK_CONFIG_REQUEST",
	VerbNetworkConfig:        "NETWORK_CONFIG",
	VerbMulticastGather:      "MULTICAST_GATHER",
	VerbMulticastFrame:       "MULTICAST_FRAME",
	VerbPushDirectPaths:      "PUSH_DIRECT_PATHS",
	VerbAck:                  "ACK",
	VerbQoSMeasurement:       "QOS_MEASUREMENT",
	VerbUserMessage:          "USER_MESSAGE",
	VerbRemoteTrace:          "REMOTE_TRACE",
	VerbPathNegotiation:      "PATH_NEGOTIATION_REQUEST",
}

// String returns the verb's name in capitals, or its number if it has none.
func (v Verb) String() string {
	if v < NumVerbs && verbNames[v] != "" {
		return verbNames[v]
	}
	return fmt.Sprintf("VERB_0x%02x", byte(v))
}

// Suite is how a packet is authenticated and encrypted: bits 3 to 5 of byte 18.
type Suite byte

// The cipher suites.
const (
	SuitePoly1305 Suite = 0 // Poly1305 only, for HELLO
	SuiteSalsa    Suite = 1 // Salsa20/12 and Poly1305
	SuiteNone     Suite = 2 // trusted path, without cryptography: always refused
	SuiteAES      Suite = 3 // AES-GMAC-SIV, for peers with protocol >= 12
)
