// Bench measures rootd: alone, beside a plain reflector, beside zerotier-one or etcd, and beside another build of itself.
// docs/internals/measurements.md has the methods and the results.
package main
