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
// # Identities
//
// The gateway has one client for each credential that its callers present. The cluster applies
// access rules and quotas to that identity, and writes the audit log.
package gateway
