// Package guard helps a resource refuse holders that were overtaken.
//
// A holder that is paused (a garbage collection, a stopped machine) may write after its lock went to somebody else.
// Only the resource can refuse that: by the fencing token, a number that rises with every grant. How depends on the lock:
//
//   - exclusive: refuse every token below the highest one seen.
//   - shared: refuse every token below the highest floor seen. Readers have tokens of their own, and a common floor, [client.Lock.Floor], that is
//     above the token of every writer before them. The floor of a writer is its token.
//   - slots: no number tells who was overtaken. Ask the cluster about each new holder.
//
// [Gate] does the first two in memory, [Holders] the third; both have a Middleware for HTTP handlers.
// For an exclusive lock, [WithFile] keeps the highest token in a file, and [Object] in object storage.
//
// Guard reads too: until a resource has seen the new holder's token, the old holder can change what the new one has just read.
// docs/fencing.md has the same checks for SQL and the shell.
//
// [client.Lock.Floor]: https://pkg.go.dev/github.com/lockd/lockd/client/go#Lock.Floor
package guard
