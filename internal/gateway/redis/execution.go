package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/gateway/redis/resp"
)

const (
	// foreignValue is the value of a lock that is in use through another interface. Clients cannot
	// store it, so no client mistakes such a lock for its own.
	foreignValue = "lockd:held"

	// minNamedPrefix is the length from which a prefix of a value identifies its holder.
	minNamedPrefix = 8

	// minShortening distinguishes a delayed release, which a break allows, from an extension that
	// repeats the previous TTL.
	minShortening = time.Second
)

// An execution is one run of a command, including the commands of its script or MULTI block. A
// transaction can run several times, so commands that use keys change only their execution.
type execution struct {
	conn *conn
	tx   *gateway.Txn // nil for a command that uses no keys
	db   int
	args []string // of the running command or script

	outsideMulti bool // the client sent the command or script by itself

	// hideBreaking presents a hold that an operator is breaking as a foreign hold.
	hideBreaking bool

	// seen records the running script's reads, by lock name. It is nil outside scripts.
	seen map[string]knowledge

	created     []string // locks that get a new token when the transaction commits
	transitions []transition
	pending     []pendingToken // LOCKD.TOKEN replies that need such a token
	position    int            // index of the running command in its MULTI block
	changes     int            // number of changes so far

	selfContended string // lock that already had the client's value; see noteContention
}

// knowledge is the part of a key's state that a script has read.
type knowledge uint8

const (
	knowsExistence knowledge = iota + 1
	knowsValue
)

// A key is the state of a lock in a transaction.
type key struct {
	gateway.Key
	name string // of the lock, including the database prefix; empty for a signal list
}

// equals reports whether k is a Redis key with the given value.
func (k *key) equals(value string) bool { return k.Held && !k.Foreign && string(k.Value) == value }

func (k *key) brokenError() error {
	cause := client.ErrBroken
	if k.Restored {
		cause = gateway.ErrRestored
	}
	return fmt.Errorf("lock %q: %w", k.name, cause)
}

// reply returns the reply of GET for k.
func (k *key) reply() resp.Value {
	switch {
	case !k.Held:
		return resp.Value{}
	case k.Foreign:
		return resp.NewBulk(foreignValue)
	}
	return resp.NewBulk(string(k.Value))
}

// transact runs f in a transaction and returns the reply of the run that was committed.
func (c *conn) transact(ctx context.Context, f func(*execution) (resp.Value, error)) (resp.Value, error) {
	var (
		x     execution
		reply resp.Value
	)
	caller := c.caller()
	run := func(hideBreaking bool) error {
		return c.server.gateway.Do(ctx, caller, func(tx *gateway.Txn) (err error) {
			x = execution{conn: c, tx: tx, db: c.db, hideBreaking: hideBreaking}
			reply, err = f(&x)
			return err
		})
	}
	err := run(false)
	if errors.Is(err, client.ErrBroken) {
		// The client tried to extend a hold that an operator is breaking. Libraries recognize a
		// lost lock by its changed value, so the command runs again with a foreign value. A release
		// succeeds in the first run, which ends the grace period early.
		err = run(true)
	}
	if err != nil {
		return resp.Value{}, err
	}
	c.db, c.committed = x.db, caller
	for _, name := range x.created {
		c.created.add(x.tx.Token(name))
	}
	for _, t := range x.transitions {
		c.unreleased.record(t)
	}
	for _, p := range x.pending {
		reply.Elems[p.position] = resp.NewInteger(int64(x.tx.Token(p.name)))
	}
	x.warnOfSelfContention()
	return reply, nil
}

// isSingleCommand reports whether the running command is the whole transaction.
func (x *execution) isSingleCommand() bool { return x.outsideMulti && x.seen == nil }

// load returns the state of a lock.
func (x *execution) load(name string) (key, error) {
	if x.hideBreaking {
		if err := x.tx.RequireRead(name); err != nil {
			return key{}, err
		}
	}
	k, err := x.tx.Get(name)
	if x.hideBreaking && k.Breaking {
		k.Foreign, k.Value = true, nil
	}
	return key{Key: k, name: name}, err
}

// lookup returns the state of a key for a command that changes it.
func (x *execution) lookup(redisKey string) (key, error) {
	if x.isSignalList(redisKey) {
		return key{}, nil
	}
	if isReservedKey(redisKey) {
		return key{}, errReservedKey
	}
	return x.load(x.lockName(redisKey))
}

// read returns the state of a key for a command whose reply reveals the given knowledge.
func (x *execution) read(redisKey string, reveals knowledge) (key, error) {
	k, err := x.lookup(redisKey)
	x.reveal(k, reveals)
	return k, err
}

// names reports whether an argument is the value of k or, as with bsm/redislock, a prefix of it.
func (x *execution) names(k key) bool {
	return slices.ContainsFunc(x.args, func(arg string) bool {
		isPrefix := len(arg) <= len(k.Value) && string(k.Value[:len(arg)]) == arg
		return k.equals(arg) || (isPrefix && len(arg) >= minNamedPrefix && x.lockName(arg) != k.name)
	})
}

// reveal records that the client or its script has gained knowledge of k.
func (x *execution) reveal(k key, gained knowledge) {
	if gained == knowsValue && x.names(k) { // as a holder does to check its lock
		x.tx.Confirm(k.name)
	}
	if x.seen != nil {
		x.seen[k.name] = max(x.seen[k.name], gained)
	} else if gained == knowsValue {
		x.tx.Report(k.name)
	}
}

// prepareChange must precede every change to k.
func (x *execution) prepareChange(k key, action client.KeyAction) error {
	if k.name == "" {
		return errSignalList
	}
	if x.hideBreaking && k.Breaking {
		return k.brokenError()
	}
	if x.mayHitSuccessor(k, action) {
		return errDelayed
	}
	x.changes++
	return nil
}

// put gives k a value and a new token.
func (x *execution) put(k key, value string, ttl time.Duration) error {
	if err := x.prepareChange(k, client.KeyPut); err != nil {
		return err
	}
	x.forget(k.name)
	x.created = append(x.created, k.name)
	if !k.Held {
		x.transitions = append(x.transitions, transition{name: k.name, isAcquired: true})
	}
	return x.tx.Put(k.name, []byte(value), ttl)
}

// setTTL changes the TTL of k, which must be held, and keeps its token. A TTL that is not positive
// deletes k.
func (x *execution) setTTL(k key, ttl time.Duration) error {
	if ttl <= 0 {
		return x.remove(k)
	}
	if err := x.prepareChange(k, client.KeyRenew); err != nil {
		return err
	}
	// The cluster accepts renewals within the grace period of a break, but only a failed extension
	// notifies a Redis client.
	if err := x.tx.RequireRead(k.name); err != nil {
		return err
	}
	if k.Breaking && !k.Foreign {
		if left, err := x.tx.TTL(k.name); err != nil || ttl > left-minShortening {
			return cmp.Or(err, k.brokenError())
		}
	}
	return x.tx.SetTTL(k.name, ttl)
}

// remove deletes k if it is held.
func (x *execution) remove(k key) error {
	if !k.Held {
		return nil
	}
	if err := x.prepareChange(k, client.KeyDelete); err != nil {
		return err
	}
	x.forget(k.name)
	x.transitions = append(x.transitions, transition{name: k.name})
	return x.tx.Delete(k.name)
}

// forget discards a hold that was created earlier in the transaction. It will never have a token.
func (x *execution) forget(name string) {
	x.created = slices.DeleteFunc(x.created, func(n string) bool { return n == name })
	x.pending = slices.DeleteFunc(x.pending, func(p pendingToken) bool { return p.name == name })
}

// parseInt accepts only the canonical form of a number, as Redis does.
func parseInt(text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	var canonical [20]byte
	if err != nil || string(strconv.AppendInt(canonical[:0], n, 10)) != text {
		return 0, errNotInteger
	}
	return n, nil
}

func okReply() resp.Value { return resp.NewStatus("OK") }

func boolReply(b bool) resp.Value {
	if b {
		return resp.NewInteger(1)
	}
	return resp.NewInteger(0)
}
