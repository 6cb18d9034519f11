// Package rig provides helpers shared by the benchmarks. It describes the host, measures resource
// usage, builds and starts servers, and compares results across rounds.
package rig
