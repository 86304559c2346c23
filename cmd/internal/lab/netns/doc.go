// Netns runs rootd and real ZeroTier clients in network namespaces, and judges by what the clients experience. It has three labs: faults,
// compare and rules. docs/internals/testing.md describes them.
package main
