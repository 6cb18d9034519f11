// Package checkpoint keeps the state of the lock service on disk, apart from the log: a set of records. It is written some time after the
// entries were applied, read back at start, and streamed to other nodes.
//
// # Usage
//
// A [Store] is opened, loaded once, and then given the sets of changed records in their order:
//
//	store, err := checkpoint.Open(checkpoint.Options{Dir: dir})
//	head := store.Head()
//	loader, err := locktable.NewLoader(uint64(head.Index), uint64(head.Term), head.Meta)
//	err = store.Load(loader.Add)
//	err = store.Flush(set) // durable when it has returned
//
// [Disk] keeps the state in badger. [Memory] behaves the same without a disk, for nodes that keep nothing and for simulators, which can end it at
// every step at which a process can end.
//
// # Guarantees
//
// A set is one transaction. After a crash the store holds the state after one of the sets, none older than the last whose Flush has returned.
//
// Every set names the hash and the number of all records, which Load computes again. A state that does not agree is damaged and never used.
// Hash and number find what badger's own checks let pass, as badger cuts a damaged log of its own without an error. A store that was cut so is
// an older state and whole; the Raft log shows that it is too old.
//
// A damaged state is renamed, and removed only when another state is durable in its place. Until then every Load reports the damage. The store
// is empty meanwhile. It takes a state by Restore, or sets of a log that begins with the first entry.
//
// # Directory
//
//	CURRENT           name of the directory in use, one line; replaced by a rename
//	sm-INDEX-RANDOM   a badger store that began with the state at INDEX; all but the one in use are removed at start
//	damaged-*         what was found damaged
//	kept.snapshot     the last stream that Backup has written and read back
//	*.tmp             something unfinished
//
// CURRENT is written before the first store is made, so that a store without a CURRENT is never taken for a leftover.
//
// # Compaction
//
// Badger keeps what is flushed in tables of 8 MiB. When they take much more room than the state, the state is written to a new store beside the
// one in use. Sets go on being flushed meanwhile, and CURRENT names the new store when it has them too. That needs as much free room as the
// state. Badger's own compactions are switched off, as they lose records when a table cannot be written.
//
// # Stream
//
// All numbers are little endian, all sums CRC32C. A stream begins with the magic "lockdsnp", the version (4 bytes), the
// length of the head (4 bytes) and the head. Blocks follow: length, sum, and records in the order of their keys, each with
// the lengths of key and value as uvarints before them. A block ends with the record that fills 64 KiB. Then come 4 zero
// bytes, the number of records (8 bytes), the sum of the whole stream before it, and the end. The head:
//
//	 0  version, 1 byte; flags, 1 byte: 1 = installed (never in a stream)
//	 2  hash of the state, 16 bytes; number of records, 8 bytes
//	26  length of the mark, 4 bytes; length of the meta record, 4 bytes
//	34  mark, as raft encodes it; meta record; sum of the head before
//
// The store holds the head under the key of one zero byte.
//
// # Concurrency
//
// All methods are safe for concurrent use. Flush, Load and Commit wait for each other; Head, Snapshot and Restore wait for
// none of them. Badger's goroutines and compactions live until Close, or until a state that was replaced has no reader.
package checkpoint
