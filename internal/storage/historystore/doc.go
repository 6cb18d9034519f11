// Package historystore keeps a node's record of ended holds and failed waits on disk.
//
//	s := historystore.Open(historystore.Options{FS: historystore.DirFS(dir), …})
//	defer s.Close()
//	s.SkipTo(position)                       // at startup and after a snapshot
//	s.Apply(position, events, now, isLeader) // for every applied log entry
//	s.Confirm(index, start)                  // after a periodic linearizable read
//	result, err := s.Query(ctx, historystore.Query{Name: "jobs/nightly"})
//
// The history is local to the node and is not replicated. No failure of the store affects the
// node: Open, Apply and Confirm perform no I/O, and Close waits at most a second. Apply appends to
// bounded queues, which one goroutine writes to append-only segment files. The store does not use
// Badger, because its memory mappings and panics would let a full disk or a corrupt file stop the
// process.
//
// # Tiers
//
// Records are divided among three tiers, each with its own queue and files:
//
//   - notable: holds that expired, were broken or forgotten, or lasted at least [LongHold]
//   - quiet: the first few other holds and failures per hour of each family of similar names
//   - busy: all other holds, failed waits and summaries
//
// A full store deletes the oldest segment of the largest tier. A flood in one tier therefore
// cannot shrink another tier below a third of the size limit.
//
// # Summaries
//
// In each minute of cluster time, the first [MaxPerMinute] short, released holds of a lock are
// recorded individually, and the rest are summarized. The same rule applies to failed waits. A hold
// that failed, was interrupted or followed a long wait is never summarized. Nodes that recorded the
// whole minute produce the same records.
//
// # Coverage
//
// A segment is a sequence of checksummed frames. Each frame names a period, and contains all
// records of its tier that ended in that period. A frame that is lost, corrupt or deleted takes its
// period with it, so coverage needs no separate bookkeeping. A period continues for as long as the
// store receives consecutive log entries and drops no record, even across a restart. It extends to
// the last entry or the last confirmation, whichever is later.
//
// An entry that arrives late can extend a period by up to five seconds too much. If a snapshot
// follows, the store shortens the open frame as far as the snapshot's time allows. A sealed frame
// keeps its excess, so clients discount the last five seconds of an unconfirmed period. The next
// period starts after a gap, so a copy fetches the individual records of the excess, but not its
// summaries. It may also fetch a hold that a late summary already counts.
//
// # Index
//
// An index in memory has the periods of each segment, and a two-byte hash of each record's lock
// name. A query for one lock or for failures reads only the frames that may match. The writer
// extends the index, and Open rebuilds it in the background.
//
// # Copies
//
// [Store.CopyFrom] fills the gaps in the coverage from another node. It downloads the segments that
// overlap a gap, and stores the missing records and periods as new segments. Nodes assign slightly
// different times to an event, so the copy includes a margin around each gap, and a query combines
// the records of the same hold or wait. A summary that crosses the edge of a gap cannot be split,
// and one within the margin may count a record that the store has. The period of such a summary, of
// up to five seconds, remains a gap in the busy tier.
//
// # Time
//
// Events carry cluster time, which lags behind wall-clock time by an amount that grows with each
// change of leader. The store measures the lag of each term on entries and snapshots, and saves the
// smallest measurement. The lag counts as known once the term has had an entry that is known to be
// recent. A replayed or delayed entry is recorded only if the lag of its term is known. Otherwise,
// it leaves a gap in the coverage.
//
// A forgotten hold is the exception. Its end is the time at which the node started with the
// restored state, although the hold may have ended at any time since the backup. A query omits it
// if the store also has its real end.
//
// # Concurrency
//
// All methods of a Store are safe for concurrent use. Its goroutines exit before Close returns,
// unless the disk hangs or a canceled query is still reading a file.
package historystore
