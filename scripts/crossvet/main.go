// Crossvet is go vet for a system that the code is not compiled for here. It checks types from the sources, where go vet would first
// compile every dependency for that system. Build it for this system, and run it with GOOS and GOARCH of the other.
package main

import (
	"golang.org/x/tools/go/analysis/multichecker"
	"golang.org/x/tools/go/analysis/suite/vet"
)

func main() { multichecker.Main(vet.Suite...) }
