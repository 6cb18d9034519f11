// Package watch delivers lock events to the clients that watch a lock name or prefix.
//
// A [Hub] keeps the recent events in a bounded log, whether or not there are watchers. Each
// [Watcher] is a cursor into that log, which its connection advances when it has capacity for more
// output. A slow client therefore costs only a cursor and a small buffer. Each event is encoded at
// most once, regardless of the number of watchers.
//
// A watcher resyncs if the events it needs are no longer in the log. It then receives a
// [wire.Resync], followed by the current state of its locks in the form of events.
//
// Publishing only appends to the log. A separate goroutine, [Hub.Run], matches the events against
// the watchers and wakes them, so the number of watchers does not affect how fast a node applies
// log entries.
package watch
