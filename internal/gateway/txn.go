package gateway

import (
	"errors"
	"fmt"
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// Forever is the TTL of a key that does not expire.
const Forever = client.NoExpiry

// MaxValueLen is the maximum length of a key's value in bytes.
const MaxValueLen = locktypes.MaxKeyValueLen

// Key is the state of a lock, as a caller's protocol presents it.
type Key struct {
	// Held reports whether the lock is in use.
	Held bool
	// Foreign reports whether the lock is in use, but not by a key of the caller's protocol. It may
	// have a native holder, a key of another protocol, a lock-delay, or only waiters.
	Foreign bool
	// Token is the fencing token. It is 0 if there is no valid holder, and for a key that the
	// current transaction has put.
	Token uint64
	// Value is the value of the key, or nil if Foreign is set. The caller must not modify it.
	Value []byte
	// Holder is the unverified identity of the holder.
	Holder string
	// Breaking reports whether an operator is breaking the hold, or the key predates a restore.
	Breaking bool
	// Restored reports whether the key predates a restore.
	Restored bool
	// GrantedBy is an upper bound for the time at which a Redis key was put. It is zero for a key
	// that the current transaction has put.
	GrantedBy time.Time
	// Owner is the Caller.Owner that put the key, or 0 if it is unknown.
	Owner uint64

	revision uint64
}

// A Txn is one run of a transaction; see [Gateway.Do]. Its reads include its own changes. It is not
// safe for concurrent use.
type Txn struct {
	caller *Caller
	// load returns the entry for a name that the transaction has not used yet.
	load        func(name string) (*entry, error)
	entries     []*entry
	guessing    bool                        // the entries contain guesses instead of the results of reads
	clock       *leaderClock                // the latest reading; not nil once there is an entry
	unconfirmed map[string]client.KeyUpdate // see request.unconfirmed
	start       time.Time
	usesTTL     bool // the result may depend on a remaining time
	isTry       bool // see DeclareTry
	// err is the error of a failed read, or errNeedsRead. It ends the transaction even if the
	// request ignores it.
	err error
}

// An entry is the state of one lock in a transaction.
type entry struct {
	update client.KeyUpdate // the state at the start of the transaction, and the change to commit
	key    Key              // the current state
	ttl    time.Duration    // the current TTL; 0 if it is unknown
	// isReliedOn reports that the caller may rely on the key for reliedFor after the reply.
	isReliedOn bool
	reliedFor  time.Duration
}

// errNeedsRead ends a run that needs more information than a guess provides.
var errNeedsRead = errors.New("the transaction must read its keys")

func newEntry(name string, key Key) *entry {
	update := client.KeyUpdate{Name: name, InUse: key.Held, Token: key.Token, Revision: key.revision}
	return &entry{update: update, key: key}
}

func (tx *Txn) find(name string) *entry {
	if i := slices.IndexFunc(tx.entries, func(e *entry) bool { return e.update.Name == name }); i >= 0 {
		return tx.entries[i]
	}
	return nil
}

// entry returns the entry for name, and loads it if necessary.
func (tx *Txn) entry(name string) (*entry, error) {
	if e := tx.find(name); e != nil || tx.err != nil {
		return e, tx.err
	}
	if err := validateName(name); err != nil {
		return nil, err
	}
	if len(tx.entries) == locktypes.MaxNames {
		return nil, fmt.Errorf("%w: a request can use at most %d keys", client.ErrInvalid, locktypes.MaxNames)
	}
	e, err := tx.load(name)
	tx.err = err
	if err == nil {
		tx.entries = append(tx.entries, e)
	}
	return e, err
}

func validateName(name string) error {
	if locktypes.ValidateName(name) != nil {
		return fmt.Errorf("%w: a lock name must be 1 to %d bytes of UTF-8 without control characters",
			client.ErrInvalid, locktypes.MaxNameLen)
	}
	return nil
}

// Get returns the state of the named lock.
func (tx *Txn) Get(name string) (Key, error) {
	e, err := tx.entry(name)
	if err != nil {
		return Key{}, err
	}
	return e.key, nil
}

// TTL returns the time until the named lock expires. It returns [Forever] if the lock has no
// deadline, and 0 if it is free.
func (tx *Txn) TTL(name string) (time.Duration, error) {
	if err := tx.RequireRead(name); err != nil {
		return 0, err
	}
	e := tx.find(name)
	tx.usesTTL = true
	return e.ttl, nil
}

// RequireRead ends the run if the named lock is held and its state is only remembered. A commit
// verifies the token and the value of such a guess, but not its TTL or Key.Breaking.
func (tx *Txn) RequireRead(name string) error {
	e, err := tx.entry(name)
	if err == nil && tx.guessing && e.key.Held && e.ttl == 0 {
		tx.err = errNeedsRead
		return tx.err
	}
	return err
}

// Put creates or replaces a key. The key gets a new fencing token.
func (tx *Txn) Put(name string, value []byte, ttl time.Duration) error {
	e, err := tx.writable(name)
	if err != nil {
		return err
	}
	if err := e.write(client.KeyPut, value, ttl); err != nil {
		return err
	}
	e.key = Key{Held: true, Value: value, Holder: tx.caller.Identity, Owner: tx.caller.Owner}
	return nil
}

// SetTTL makes an existing key expire ttl from now, which may shorten it.
func (tx *Txn) SetTTL(name string, ttl time.Duration) error {
	key, err := tx.Get(name)
	if err != nil {
		return err
	}
	return tx.Update(name, key.Value, ttl)
}

// Update sets the value and the TTL of an existing key. The fencing token does not change.
func (tx *Txn) Update(name string, value []byte, ttl time.Duration) error {
	e, err := tx.writable(name)
	switch {
	case err != nil:
		return err
	case !e.key.Held:
		return client.ErrNotHeld
	case e.update.Action == client.KeyPut:
		return e.write(client.KeyPut, value, ttl)
	}
	return e.write(client.KeyRenew, value, ttl)
}

// Delete releases a key. It does nothing if the lock is free.
func (tx *Txn) Delete(name string) error {
	e, err := tx.writable(name)
	if err != nil {
		return err
	}
	e.key, e.ttl = Key{}, 0
	e.update.Action = client.KeyCheck
	e.update.Value = nil
	e.update.TTL = 0
	if e.update.InUse {
		e.update.Action = client.KeyDelete
	}
	return nil
}

// Token returns the fencing token of a lock that the transaction has used, or 0. After
// [Gateway.Do] has returned, it also returns the tokens of the keys that the last run has put.
func (tx *Txn) Token(name string) uint64 {
	if e := tx.find(name); e != nil {
		return e.key.Token
	}
	return 0
}

// writable is like entry, but rejects a foreign hold.
func (tx *Txn) writable(name string) (*entry, error) {
	e, err := tx.entry(name)
	if err == nil && e.key.Foreign {
		return nil, ErrForeign
	}
	return e, err
}

func (e *entry) write(action client.KeyAction, value []byte, ttl time.Duration) error {
	switch {
	case len(value) > MaxValueLen:
		return fmt.Errorf("%w: a value of %d bytes exceeds the maximum of %d",
			client.ErrInvalid, len(value), MaxValueLen)
	case ttl != Forever && (ttl < locktypes.MinKeyTTL || ttl > locktypes.MaxLeaseTTL):
		return fmt.Errorf("%w: a TTL of %v is not between %v and %d days",
			client.ErrInvalid, ttl, locktypes.MinKeyTTL, locktypes.MaxLeaseTTL/(24*time.Hour))
	}
	e.update.Action = action
	e.update.Value = value
	e.update.TTL = ttl
	e.key.Value, e.ttl = value, ttl
	return nil
}

func (e *entry) isAcquired() bool  { return e.update.Action == client.KeyPut && !e.update.InUse }
func (e *entry) isConfirmed() bool { return e.update.Action == client.KeyConfirm }
func (e *entry) isChanged() bool   { return e.update.Action != client.KeyCheck && !e.isConfirmed() }

func (tx *Txn) hasChanges() bool { return slices.ContainsFunc(tx.entries, (*entry).isChanged) }

func (tx *Txn) onlyAcquires() bool {
	return !slices.ContainsFunc(tx.entries, func(e *entry) bool { return e.isChanged() && !e.isAcquired() })
}

func (tx *Txn) acquiredNames() (names []string) {
	for _, e := range tx.entries {
		if e.isAcquired() {
			names = append(names, e.update.Name)
		}
	}
	return names
}

// states returns the updates with all of their conditions.
func (tx *Txn) states() []client.KeyUpdate {
	updates := make([]client.KeyUpdate, len(tx.entries))
	for i, e := range tx.entries {
		updates[i] = e.update
	}
	return updates
}

// updates returns the updates with the conditions that the commit needs.
func (tx *Txn) updates() []client.KeyUpdate {
	updates := tx.states()
	if !tx.usesTTL {
		for i := range updates {
			updates[i].Deadline = 0
		}
	}
	return updates
}

// setCommitted records the tokens and the revision that the commit has assigned.
func (tx *Txn) setCommitted(token, revision uint64) {
	for _, e := range tx.entries {
		if e.update.Action == client.KeyPut {
			e.key.Token, e.key.GrantedBy = token, time.Now()
			token++
		}
		if e.update.Action != client.KeyCheck {
			e.key.revision = revision
		}
	}
}
