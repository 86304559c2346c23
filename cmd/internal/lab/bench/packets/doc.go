// Package packets compares rootd with a minimal server: a reflector in C that returns every datagram, many per system call. It prints
// ratios of CPU time per packet from alternating runs on one machine. Such ratios depend less on the machine and its other load than
// packets per second do.
//
// It compiles the reflector with the local C compiler, and starts it and bin/rootd on one core. From another core it sends both the same
// packets from the same addresses, at the same rate or with the same number in flight. The clients are synthetic and are imported through
// the admin API.
//
// With -wire, each server is behind a virtual network card (wire_linux.go), and the kernel generates the load (generator.c).
//
// A scenario is a kind of load. A round runs each scenario against each server; the result is the median over all rounds.
//
// With -mix, it plays devices in real time instead (devices_linux.go), against one server after the other. It prints how many such devices
// one core carries, and their bytes and memory (mix_linux.go). With -members too, it compares a cluster with one member, and can
// kill a member (cluster_linux.go).
package packets
