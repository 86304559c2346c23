package rpc

// CodeNotFound reports that the subject of a call does not exist.
//
// Deprecated: rootd does not use it. A handler may define its own codes.
const CodeNotFound Code = "not_found"
