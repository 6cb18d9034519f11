package redis

import (
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
)

// maxGrantDelay is the time after the arrival of a command within which a grant counts as earlier.
// It allows for the error of Key.GrantedBy.
const maxGrantDelay = gateway.MaxShortfall

const errDelayed rejection = "ERR the command was delayed, and the lock may have a new holder"

// mayHitSuccessor reports whether the command may have been meant for a hold that ended while the
// command waited. Comparing values does not exclude that, because clients can share a value.
func (x *execution) mayHitSuccessor(k key, action client.KeyAction) bool {
	if k.Foreign || k.Token == 0 || x.conn.stream.commandAge()-time.Since(k.GrantedBy) <= maxGrantDelay {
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
