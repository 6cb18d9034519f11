// Package nodestore keeps what a node must not lose: who it is, its log and its checkpoint. All of it is in the data directory, or in memory.
package nodestore
