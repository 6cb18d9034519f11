package locktable

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"

	"github.com/lockd/lockd/session"
)

// Account identifies the caller of a command and carries the caller's quotas. A quota of 0 means
// unlimited. Lowering a quota does not end existing sessions, holds or waiters. Accounts require
// cluster version 4.
type Account struct {
	// Name is the caller's identity, 1 to 64 bytes long.
	Name string
	// Sessions is the maximum number of live sessions.
	Sessions uint32
	// Holds is the maximum number of session holds and leases. Waiters count toward it too, because
	// they may be granted.
	Holds uint32
	// Waits is the maximum number of queued requests.
	Waits uint32
}

// SetAccount attributes a client's command to an account.
func SetAccount(cmd Command, a *Account) { cmd.header().For = a }

// AccountUsage is the current number of sessions, holds and waiters of an account.
type AccountUsage struct {
	Name                   string
	Sessions, Holds, Waits int
}

// account tracks the usage of an Account, which consists of its live sessions, their holds and
// waiters, and its leases. It is removed when the usage drops to zero. It is derived from the
// records and is not stored.
type account struct{ AccountUsage }

// name returns the name of the account, or "" if a is nil.
func (a *account) name() string {
	if a == nil {
		return ""
	}
	return a.Name
}

// accountName returns the name of the account that the hold counts against, or "" if it has none.
func (h *hold) accountName() string {
	if h.session != nil {
		return h.session.Held.account.name()
	}
	return h.extras().account.name()
}

// SessionAccount returns the name of a session's account. It returns "" if the session is unknown
// or has no account.
func (t *Table) SessionAccount(ref session.Ref) string {
	c := t.sessions.Find(ref)
	if c == nil {
		return ""
	}
	return c.Held.account.name()
}

// Accounts iterates over the accounts with nonzero usage, sorted by name.
func (t *Table) Accounts() iter.Seq[AccountUsage] {
	return func(yield func(AccountUsage) bool) {
		for _, name := range slices.Sorted(maps.Keys(t.accounts)) {
			if !yield(t.accounts[name].AccountUsage) {
				return
			}
		}
	}
}

// accountByName returns the named account, or a new one if there is none. A new account is added to
// the table by the first call to addUsage.
func (t *Table) accountByName(name string) *account {
	if a := t.accounts[name]; a != nil {
		return a
	}
	return &account{AccountUsage{Name: name}}
}

// addUsage adds the deltas to the usage of a. It does nothing if a is nil.
func (t *Table) addUsage(a *account, sessions, holds, waits int) {
	if a == nil {
		return
	}
	if a.Sessions+a.Holds == 0 {
		t.accounts[a.Name] = a
	}
	a.Sessions = a.Sessions + sessions
	a.Holds = a.Holds + holds
	a.Waits = a.Waits + waits
	if a.Sessions+a.Holds == 0 {
		delete(t.accounts, a.Name)
	}
}

// addSessionUsage adds the deltas to the usage of the session's account. It ignores an ended
// session, whose usage was subtracted when it ended even though its records may remain.
func (t *Table) addSessionUsage(c *clientSession, holds, waits int) {
	if c.Alive() {
		t.addUsage(c.Held.account, 0, holds, waits)
	}
}

// subtractSessionUsage subtracts a session and its holds and waiters from the usage of its account.
func (t *Table) subtractSessionUsage(c *clientSession) {
	t.addUsage(c.Held.account, -1, -c.Held.holds, -c.Held.queued)
}

// assignAccount moves a session to target, the account of the current command. The session can have
// no account if it was opened before accounts existed. It can have a different account if a change
// of the access rules altered the client's identity.
//
// assignAccount returns false if a move from another account would exceed the new account's quotas.
// Without that check, a client with two accounts could bypass the quotas of the first account by
// acquiring locks under the second and then moving the session.
func (t *Table) assignAccount(c *clientSession, target *Account) bool {
	oldAccount := c.Held.account
	if target == nil || (oldAccount != nil && oldAccount.Name == target.Name) {
		return true
	}
	if oldAccount != nil && !target.allows(t.accountByName(target.Name), c.Held.holds, c.Held.queued) {
		return false
	}
	t.subtractSessionUsage(c)
	c.Held.account = t.accountByName(target.Name)
	t.addUsage(c.Held.account, 1, c.Held.holds, c.Held.queued)
	t.touch(&c.Held)
	return true
}

// allows reports whether the quotas permit one more session with the given numbers of holds and
// waiters, in addition to the current usage.
func (a *Account) allows(usage *account, holds, waits int) bool {
	withinQuota := func(n int, quota uint32) bool { return quota == 0 || n <= int(quota) }
	return withinQuota(usage.Sessions+1, a.Sessions) && withinQuota(usage.Holds+usage.Waits+holds+waits, a.Holds) &&
		withinQuota(usage.Waits+waits, a.Waits)
}

// atHoldQuota reports whether the account has reached its hold quota. A nil account has no usage.
func (a *account) atHoldQuota(quotas *Account) bool {
	return a != nil && quotas != nil && quotas.Holds > 0 && a.Holds+a.Waits >= int(quotas.Holds)
}

// appendAccount appends the encoding of an Account, which precedes the kind of its command.
func appendAccount(b []byte, a *Account) []byte {
	b = session.AppendBytes(b, a.Name)
	b = binary.AppendUvarint(b, uint64(a.Sessions))
	b = binary.AppendUvarint(b, uint64(a.Holds))
	return binary.AppendUvarint(b, uint64(a.Waits))
}

// account decodes the output of appendAccount into a. Consecutive commands often have the same
// account, so the method keeps the string in a.Name if it is unchanged. This avoids an allocation.
func (r *reader) account(a *Account) {
	if name := r.Bytes(maxAccountLen); string(name) != a.Name {
		a.Name = string(name)
	}
	a.Sessions = uint32(r.Uint(1<<32 - 1))
	a.Holds = uint32(r.Uint(1<<32 - 1))
	a.Waits = uint32(r.Uint(1<<32 - 1))
}
