package mmdb

import "time"

// DefaultInterval is the time between two checks of a file.
//
// Deprecated: Leave the interval at 0 to get the default.
const DefaultInterval = 10 * time.Second
