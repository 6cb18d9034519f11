// Package rafttest provides tools for testing package raft and code that is built on it:
//
//   - [RunScripts] runs scenario scripts that control every message, write and timer.
//   - [Run] and [RunWith] simulate a cluster, a [World], deterministically in virtual time, with a
//     workload and random faults.
//   - [TestStorage] and [TestTransport] are conformance suites for implementations of raft.Storage
//     and raft.Transport.
package rafttest
