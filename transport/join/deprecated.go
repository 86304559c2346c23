package join

// Admitter is the former name of [Handler].
//
// Deprecated: Use [Handler].
type Admitter = Handler
