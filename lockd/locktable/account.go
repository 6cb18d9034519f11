package locktable

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"

	"github.com/lockd/lockd/session"
)

// Account says on whose behalf a command comes, and how much of each kind he may have at a time, 0 being without limit. What there is already does
// not go when a limit falls. It needs cluster version 4.
type Account struct {
	Name     string // 1 to AccountMax bytes
	Sessions uint32
	Holds    uint32 // of his sessions, and leases; what he waits for counts too, as it may be granted
	Waits    uint32
}

// SetAccount says on whose behalf a client's command comes.
func SetAccount(cmd Command, a *Account) { cmd.header().For = a }

// AccountUsage is what somebody has.
type AccountUsage struct {
	Name                   string
	Sessions, Holds, Waits int
}

// account counts what the living sessions of an Account have, and its leases. It exists while that is anything. All of it follows from the records.
type account struct{ AccountUsage }

// Accounts iterates over who has anything, by name.
func (t *Table) Accounts() iter.Seq[AccountUsage] {
	return func(yield func(AccountUsage) bool) {
		for _, name := range slices.Sorted(maps.Keys(t.accounts)) {
			if !yield(t.accounts[name].AccountUsage) {
				return
			}
		}
	}
}

// accountNamed returns the account of this name; one that has nothing is in the Table once it is counted.
func (t *Table) accountNamed(name string) *account {
	if a := t.accounts[name]; a != nil {
		return a
	}
	return &account{AccountUsage{Name: name}}
}

// count changes what an account has; a nil one has nothing.
func (t *Table) count(a *account, sessions, holds, waits int) {
	if a == nil {
		return
	}
	if a.Sessions+a.Holds == 0 {
		t.accounts[a.Name] = a
	}
	a.Sessions, a.Holds, a.Waits = a.Sessions+sessions, a.Holds+holds, a.Waits+waits
	if a.Sessions+a.Holds == 0 {
		delete(t.accounts, a.Name)
	}
}

// countOf changes what the account of a session has. What the dead have counts no more, though its records are still there.
func (t *Table) countOf(c *client, holds, waits int) {
	if c.Alive() {
		t.count(c.Held.account, 0, holds, waits)
	}
}

// leaveAccount takes a session out of its account.
func (t *Table) leaveAccount(c *client) {
	t.count(c.Held.account, -1, -c.Held.holds, -c.Held.queued)
}

// belongs gives a session to who uses it: it may have been opened before there were accounts, or before the rules changed who somebody is. It reports false
// if he may not have all that comes with it: else somebody with two accounts could fill one again and again by way of the other.
func (t *Table) belongs(c *client, to *Account) bool {
	of := c.Held.account
	if to == nil || of != nil && of.Name == to.Name {
		return true
	}
	if of != nil && !to.fits(t.accountNamed(to.Name), c.Held.holds, c.Held.queued) {
		return false
	}
	t.leaveAccount(c)
	c.Held.account = t.accountNamed(to.Name)
	t.count(c.Held.account, 1, c.Held.holds, c.Held.queued)
	t.touch(&c.Held)
	return true
}

// fits reports whether somebody who has this may have one more session, with so many holds and waits.
func (a *Account) fits(has *account, holds, waits int) bool {
	within := func(n int, most uint32) bool { return most == 0 || n <= int(most) }
	return within(has.Sessions+1, a.Sessions) && within(has.Holds+has.Waits+holds+waits, a.Holds) && within(has.Waits+waits, a.Waits)
}

// holdsAsMany reports whether an account has all the holds that it may have. One that does not exist has none.
func (a *account) holdsAsMany(limit *Account) bool {
	return a != nil && limit != nil && limit.Holds > 0 && a.Holds+a.Waits >= int(limit.Holds)
}

// appendAccount writes an Account before the kind of its command.
func appendAccount(b []byte, a *Account) []byte {
	b = session.AppendBytes(b, a.Name)
	b = binary.AppendUvarint(b, uint64(a.Sessions))
	b = binary.AppendUvarint(b, uint64(a.Holds))
	return binary.AppendUvarint(b, uint64(a.Waits))
}

// account reads what appendAccount has written. Commands of one account often follow each other, and share its name.
func (r *reader) account(a *Account) {
	if name := r.Bytes(AccountMax); string(name) != a.Name {
		a.Name = string(name)
	}
	a.Sessions, a.Holds, a.Waits = uint32(r.Uint(1<<32-1)), uint32(r.Uint(1<<32-1)), uint32(r.Uint(1<<32-1))
}
