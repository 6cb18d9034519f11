// Package clientcore is the deterministic core of the Go client. A [Core] computes the session's
// validity deadline, assigns sequence numbers, chooses when and where to retry requests, and
// decides when the session's locks are lost.
//
// It does not read a clock, open connections or start goroutines. Its inputs are times and
// messages, and its outputs are messages, dial requests and events. The deadlines that guarantee
// mutual exclusion can therefore be tested step by step. The package is separate from client/go to
// keep its messages and effects out of the user documentation.
//
// # Usage
//
// A single driver calls a Core while holding a mutex; see type driver in client/go. The driver
// handles connection changes, incoming messages, calls from the application and the expiry of
// [Core.Deadline]. For each of them it reads its monotonic clock, calls the corresponding method,
// and executes the effects returned by [Core.Output] in order.
//
// The driver must read the clock after it receives a message and before it sends any. A send time
// that is too early only shortens the validity period. A send time that is too late could allow two
// clients to hold a lock at the same time.
//
// # Guarantees
//
//   - The validity deadline, [Core.ValidUntil], is the send time of a confirmed keepalive plus TTL
//     × 0.99 minus a safety margin. It never moves back. The leader ends a session no earlier than
//     one TTL after it received that keepalive. The holder therefore detects the loss of a lock
//     before another client can acquire it, provided that the two clock rates differ by less than
//     1%.
//   - Once the validity deadline has passed, the session is permanently lost, regardless of any
//     later response.
//   - An idle session may postpone a keepalive, but it reports no new hold until it has regained
//     the validity deadline of the regular schedule.
//   - A request keeps its sequence number for the lifetime of the session, across all retries and
//     nodes. The number is acknowledged only after the request's outcome, or the response to its
//     cancellation, has arrived.
//   - A wait that the caller abandons is canceled in the background until the cluster confirms the
//     cancellation, or until all of its attempts have failed without effect.
//   - A request is never repeated on a connection where it still awaits its response. The driver
//     must therefore report every response, or else the end of the connection.
//
// # Testing
//
// Each script in testdata/scripts is a scenario that is named after the behavior it checks. Run "go
// test -rewrite" to update the expected output. The file mutants.txt lists planted bugs that the
// tests must detect.
package clientcore
