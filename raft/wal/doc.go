// Package wal implements [raft.Storage] as a write-ahead log. It stores a node's Raft log and hard
// state in segment files, using one write and one sync per batch.
//
// The package does not use a key-value store. Such a store costs more per batch, may crash the
// process with a signal when the disk is full, and cannot distinguish corruption in the middle of
// the log from a torn tail.
//
// # Format
//
// Each log has a dedicated directory. Segment files are named after their number, formatted as
// "%016x.wal", and are numbered consecutively from 1. Files named "*.spare" are preallocated for
// future segments and contain no data. A file named RETIRED permanently disables the log. All
// integers are little-endian, and all checksums are CRC32C.
//
// A segment starts with a header of one 4096-byte page, or more pages for a large configuration:
//
//	offset  size  field
//	     0     8  magic "lockdwal"
//	     8     4  format version
//	    12     4  checksum of all other header bytes
//	    16     4  header length
//	    20     4  zero
//	    24    32  identity: cluster ID (16), node ID (8), incarnation (8)
//	    56     8  segment number
//	    64     8  number of the last batch before this segment
//	    72    24  hard state at the start of the segment: term, vote node ID, vote incarnation
//	    96     8  flags: 1 = the log starts here and older segments are obsolete;
//	              2 = the first batch was synced before the file got its segment name
//	   104     4  length of the base boundary
//	   108   24+  base boundary: the end of the log at the start of the segment
//
// A boundary consists of an entry's index and term and the index of the configuration in effect at
// that entry (8 bytes each), followed by the data of that configuration entry.
//
// Records follow the header, each aligned to 8 bytes:
//
//	offset  size  field
//	     0     4  payload length; never 0
//	     4     4  payload checksum
//	     8     8  batch number
//	    16     1  kind: 1 = hard state, 2 = truncation, 3 = entries, 4 = seal
//	    17     1  flags: 1 = last record of its batch
//	    18     2  zero
//	    20     4  checksum of the preceding 20 bytes
//	    24        payload
//
// The payload depends on the kind:
//
//   - Hard state: 24 bytes, as in the segment header.
//   - Truncation: the boundary at the new end of the log.
//   - Entries: one or more entries in Raft's encoding, each with its own checksum.
//   - Seal: the number of the next segment (8 bytes).
//
// Record checksums are seeded with the identity and the segment number, so stale data in a recycled
// file is never mistaken for a record.
//
// # Guarantees
//
// A batch is the data of one call to [Log.Write]. It is written with one WriteAt and one Sync, and
// only after the previous batch is durable. A batch that does not fit in the active segment is
// written to a spare file, which is then renamed, so the batch and its segment appear atomically.
// These rules let [Open] classify an invalid record:
//
//   - An invalid record in the newest batch is a torn tail: a power failure interrupted a Write
//     that never returned. Open overwrites the whole batch with zeros before any new write.
//   - An invalid record in an earlier batch, or a missing segment, means that acknowledged data was
//     lost. Open returns a [CorruptError] and permanently disables the log, because a node that has
//     lost its vote or entries must never vote or acknowledge entries under the same ID again.
//
// Corruption in the newest batch is indistinguishable from a torn tail, unless that batch is the
// first in its segment.
//
// Open rewrites and syncs the last batch, because after a failed sync the page cache may contain
// data that never reached the disk.
//
// # Concurrency
//
// A Log supports one writer (Write, Compact, Close) and any number of concurrent readers (Read).
// The next segment is preallocated in a separate goroutine, or by [Options.Background] if it is
// set. Close waits for a running preallocation to finish.
package wal
