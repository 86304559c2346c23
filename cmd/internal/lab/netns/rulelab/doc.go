// Package rulelab compares rootd with real ZeroTier clients, and records what they do as test vectors.
//
// Two clients of each program exchange frames under random rules, and the result is compared with rootctl network rules explain. Damaged
// rules go to the API of rootd and to that of the first program, which needs a controller.
package rulelab
