package records

import "github.com/rootd/rootd/fsm"

// The packet path reads the verdicts on the members' endpoints, so package fsm has their format.
var _ = declareSingle(Bookkeeping, Collection[Text]{Name: fsm.EndpointNotes, Noun: "verdicts on endpoints", Level: asDocuments})
