// Package endurance tests the whole service with real nodes and clients under process kills, power
// failures, disk faults and resource starvation. It also checks for resource leaks over many leader
// changes. The package contains only tests.
package endurance
