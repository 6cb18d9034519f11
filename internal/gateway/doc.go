// Package gateway lets clients of other lock protocols hold lockd locks. Its subpackages implement
// the protocols, and this package runs their requests against the cluster.
//
// A gateway is an ordinary client of the cluster. It holds each lock as a key, which is a lease
// that any gateway can change (see [client.Client.UpdateKeys]). A gateway therefore has no state
// that must survive a restart.
//
// # Transactions
//
// [Gateway.Do] runs a request as an optimistic transaction. The request reads and changes keys in
// memory. One UpdateKeys command then applies the changes, on the condition that every key that was
// read is unchanged. If that condition fails, the request runs again.
//
// For Redis, the first run guesses the state of each key instead of reading it. The guess is the
// state in which this gateway last saw the key, or "free". An uncontended acquire or release then
// takes one request to the cluster. A guess never reaches the caller unless a commit has confirmed
// it. This relies on a rule of the Redis gateway: the value of a key changes only with its token.
//
// # Late commands
//
// Each write has a deadline on the leader's monotonic clock, and is valid in only one term. Do
// reports an unknown outcome only after that deadline. Reads run on the leader and wait for the
// writes that met their deadline. A client's next command therefore follows its previous one.
//
// A client can also leave while a write is in flight. Each write expects the revision that its keys
// had while the client was still connected, and every command on which a client can rely changes
// the revision. A write chooses its new revision at random, so the gateway can find and delete the
// keys of an abandoned acquisition even if the response was lost.
//
// A read that proves ownership also changes the revision; see [Txn.Confirm]. If such reads make a
// write fail, the write reserves the key, and further confirmations wait for its next run.
//
// # Slow commands
//
// The cluster starts a TTL at some time after the gateway has sent the write, but a client counts
// from the reply. A write therefore adds a margin for its expected duration. If it takes longer,
// the gateway extends the keys before it replies. If it is much faster, the gateway trims them.
// A reply that starts or reports a TTL has a deadline, Caller.ReplyBy, after which it is not sent.
//
// # Overload
//
// A transaction that only acquires keys needs admission from package shed before it commits. If it
// has to wait, it runs again, so its guard and margin start after the wait. Other transactions,
// extensions, trims and undos need no admission.
//
// # Identities
//
// The gateway has one client for each credential that its callers present. The cluster applies
// access rules and quotas to that identity, and writes the audit log.
package gateway
