package table

// mapMemory returns memory of the Go heap: rootctl reads archives on Windows, but no member runs there.
func mapMemory(size int, _ bool) ([]byte, error) { return make([]byte, size), nil }
func unmapMemory([]byte)                         {}
