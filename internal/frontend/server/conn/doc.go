// Package conn reads and writes protocol frames on the connections of the client port. It queues
// outgoing frames, enforces timeouts, and bounds the memory that slow peers can occupy.
//
// A [Stream] is one connection. Its owner reads from it in a single goroutine, and any goroutine
// can send on it without blocking. A few shared [Workers] write the queued frames. A stream starts
// a writer goroutine only while a write would block, so an idle connection costs one goroutine and
// a small buffer. A sender can avoid waking a worker by writing its own frames; see [Stream.Cork].
//
// # Backpressure
//
// A stream stops reading while its peer has too much unread output, and closes the connection if
// the output exceeds [Limits.QueueBytes]. In addition, client streams share a [Budget] for unread
// output and partially received frames.
//
// # Lock order
//
// A stream's mutex is acquired before the mutex of its Workers or Budget. No mutex is held during
// I/O, or while a task or a fill callback runs.
package conn
