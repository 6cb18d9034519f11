// Package recovery prepares the first node of a replacement cluster, either from a snapshot
// ([Restore]) or from the data directory of a surviving node ([Recover]). Both operate offline, on
// the data directory of a stopped node.
package recovery
