package redis

import (
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
)

// maxDelay is the time for which a command can wait without counting as delayed. It allows for the
// errors of stream.commandAge and Key.GrantedBy.
const maxDelay = gateway.MaxShortfall

const errDelayed rejection = "ERR the command was delayed, and the lock may have a new holder"

// mayHitSuccessor reports whether the command may have been meant for a hold that ended while the
// command waited. Comparing values does not exclude that, because clients can share a value.
//
// This is only a partial safeguard, because the gateway cannot measure every delay. It misses time
// in the network, and measures time in its socket buffer only on Linux, from the last packet.
// Across a leader change, the age of a hold also depends on the nodes' wall clocks.
func (x *execution) mayHitSuccessor(k key, action client.KeyAction) bool {
	if k.Foreign || k.Token == 0 {
		return false
	}
	commandAge := x.conn.stream.commandAge()
	if commandAge <= maxDelay {
		return false
	}
	// A command that names the value most likely comes from the holder, so it may seem to precede
	// the grant.
	if ahead := commandAge - time.Since(k.GrantedBy); ahead <= 0 || (ahead <= maxDelay && x.names(k)) {
		return false
	}
	// A pipeline may change a key that it has acquired, unless the connection may be shared with a
	// previous holder.
	isOwn := k.Owner == x.conn.owner || x.conn.created.contains(k.Token)
	if isOwn && !x.conn.unreleased.wasReacquired(k.name) {
		return false
	}
	// Using the TTL also makes the transaction repeat a slow read, which understates the key's age.
	ttl, _ := x.tx.TTL(k.name) // an error ends the transaction
	// The EXPIRE after a SETNX must not fail.
	return !isOwn || ttl != gateway.Forever || action != client.KeyRenew
}
