// Package netlab provides isolated hosts on one machine, connected by a network that injects
// faults.
//
// A host is a network namespace with a loopback device and a TUN device. All packets pass through a
// switch in the test process, which can delay, drop, duplicate, reorder and corrupt them. Faults
// are configured per direction and are driven by a seed. The package requires root and kernel
// support for namespaces and TUN. A lab has no route to or from the outside, so all labs can use
// the same addresses.
//
// Namespaces are anonymous and devices are tied to an open file, so the kernel removes both when
// the test process exits, even if it is killed. Processes in a host are killed when the test ends.
package netlab
