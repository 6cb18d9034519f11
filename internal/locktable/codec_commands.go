package locktable

import (
	"encoding/binary"
	"math"

	"github.com/lockd/lockd/session"
)

const kindOpen kind = 1

func (*Open) kind() kind             { return kindOpen }
func (c *Open) apply(t *Table) Reply { return t.open(c) }

func (c *Open) appendTo(b []byte) []byte {
	b = append(b, c.ID[:]...)
	b = session.AppendDuration(b, c.TTL)
	b = session.AppendDuration(b, c.Grace)
	return session.AppendBytes(b, c.Metadata)
}

func (c *Open) read(r *reader) {
	r.Fixed(c.ID[:])
	c.TTL = r.Duration()
	c.Grace = r.Duration()
	c.Metadata = r.bytes()
}

const kindClose kind = 2

func (*Close) kind() kind             { return kindClose }
func (c *Close) apply(t *Table) Reply { return t.closeSession(c) }

func (c *Close) appendTo(b []byte) []byte { return session.AppendRef(b, c.Session) }
func (c *Close) read(r *reader)           { c.Session = r.Ref() }

const (
	kindExpire        kind = 3
	kindExpireWaiters kind = 14 // Expire with Waiters set
)

func (c *Expire) kind() kind {
	if c.Waiters {
		return kindExpireWaiters
	}
	return kindExpire
}

func (c *Expire) apply(t *Table) Reply { return t.expire(c) }

func (c *Expire) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(b, c.Term)
	b = binary.AppendUvarint(b, uint64(len(c.Lives)))
	for _, ref := range c.Lives {
		b = session.AppendRef(b, ref)
	}
	return b
}

func (c *Expire) read(r *reader) {
	c.Term = r.Uint64()
	for range r.Uint(MaxExpireSessions) {
		ref := r.Ref()
		if r.Failed() {
			return
		}
		c.Lives = append(c.Lives, ref)
	}
}

const kindTick kind = 4

func (*Tick) kind() kind           { return kindTick }
func (*Tick) apply(t *Table) Reply { return t.tick() }

func (c *Tick) appendTo(b []byte) []byte { return binary.AppendUvarint(b, c.Term) }
func (c *Tick) read(r *reader)           { c.Term = r.Uint64() }

const kindIncarnate kind = 5

func (*Incarnate) kind() kind             { return kindIncarnate }
func (c *Incarnate) apply(t *Table) Reply { return t.incarnate(c) }

func (c *Incarnate) appendTo(b []byte) []byte {
	b = append(b, c.Incarnation[:]...)
	b = binary.AppendUvarint(b, c.Seed)
	var flags byte
	if c.Wait < 0 {
		flags |= flagDefaultEmbargo
	}
	if c.Exact {
		flags |= flagExactSeed
	}
	if c.ResetEmbargo {
		flags |= flagResetEmbargo
	}
	return session.AppendDuration(append(b, flags), max(c.Wait, 0))
}

const (
	flagDefaultEmbargo = 1 << iota
	flagExactSeed
	flagResetEmbargo
)

func (c *Incarnate) read(r *reader) {
	r.Fixed(c.Incarnation[:])
	c.Seed = r.Uint64()
	flags := r.Uint(flagDefaultEmbargo | flagExactSeed | flagResetEmbargo)
	c.Wait = r.Duration()
	c.Exact = flags&flagExactSeed != 0
	c.ResetEmbargo = flags&flagResetEmbargo != 0
	if flags&flagDefaultEmbargo != 0 {
		c.Wait = -1
	}
}

const (
	kindAcquire            kind = 6
	kindAcquireWithOptions kind = 15 // Acquire with a priority, a count or a parent
	kindAcquireWithMinHold kind = 22 // Acquire with a minimum hold time
)

func (c *Acquire) kind() kind {
	if c.MinHold > 0 {
		return kindAcquireWithMinHold
	}
	if c.hasOptions() {
		return kindAcquireWithOptions
	}
	return kindAcquire
}

func (c *Acquire) apply(t *Table) Reply { return t.withEmbargoEnd(t.acquire(c)) }

func (c *Acquire) appendTo(b []byte) []byte {
	b = appendRequest(b, &c.Request)
	b = binary.AppendUvarint(b, uint64(len(c.Names)))
	for _, name := range c.Names {
		b = session.AppendBytes(b, name)
	}
	b = append(b, byte(c.Mode))
	b = binary.AppendUvarint(b, uint64(c.Limit))
	b = session.AppendDuration(b, c.Wait)
	b = binary.AppendUvarint(b, c.Owner)
	b = session.AppendBool(b, c.Reentrant)
	b = session.AppendDuration(b, c.Delay)
	b = append(b, c.LeaseID[:]...)
	b = session.AppendDuration(b, c.LeaseTTL)
	b = session.AppendBytes(b, c.Value)
	b = session.AppendBytes(b, c.Metadata)
	if c.hasOptions() || c.MinHold > 0 {
		b = binary.AppendUvarint(append(b, c.Priority), uint64(c.Count))
		b = binary.AppendUvarint(b, c.Parent)
	}
	if c.MinHold > 0 {
		b = session.AppendDuration(b, c.MinHold)
	}
	return b
}

// hasOptions reports whether the command uses a field that requires cluster version 3.
func (c *Acquire) hasOptions() bool {
	return c.Priority > 0 || c.Count > 0 || c.Parent > 0
}

// acquireWithOptions decodes an Acquire with a priority, a count or a parent.
type acquireWithOptions struct{ *Acquire }

func (c acquireWithOptions) read(r *reader) {
	c.Acquire.read(r)
	c.Priority = r.Byte()
	c.Count = uint32(r.Uint(MaxSlots))
	c.Parent = r.Uint64()
}

// acquireWithMinHold decodes an Acquire with a minimum hold time.
type acquireWithMinHold struct{ *Acquire }

func (c acquireWithMinHold) read(r *reader) {
	acquireWithOptions(c).read(r)
	c.MinHold = r.Duration()
}

func (c *Acquire) read(r *reader) {
	c.Priority = 0
	c.Count = 0
	c.Parent = 0
	c.MinHold = 0
	r.request(&c.Request)
	c.Names = c.Names[:0]
	for range r.Uint(MaxNames) {
		name := r.name()
		if r.Failed() {
			return
		}
		c.Names = append(c.Names, name)
	}
	c.Mode, c.Limit = Mode(r.Byte()), uint32(r.Uint(math.MaxUint32))
	c.Wait = r.Duration()
	c.Owner = r.Uint64()
	c.Reentrant = r.Bool()
	c.Delay = r.Duration()
	r.Fixed(c.LeaseID[:])
	c.LeaseTTL = r.Duration()
	c.Value = r.bytes()
	c.Metadata = r.bytes()
}

const kindRelease kind = 7

func (*Release) kind() kind             { return kindRelease }
func (c *Release) apply(t *Table) Reply { return t.release(c) }

func (c *Release) appendTo(b []byte) []byte {
	b = appendRequest(b, &c.Request)
	b = session.AppendBytes(b, c.Name)
	return binary.AppendUvarint(b, c.Token)
}

func (c *Release) read(r *reader) {
	r.request(&c.Request)
	c.Name, c.Token = r.name(), r.Uint64()
}

const kindCancel kind = 8

func (*Cancel) kind() kind             { return kindCancel }
func (c *Cancel) apply(t *Table) Reply { return t.cancel(c) }

func (c *Cancel) appendTo(b []byte) []byte {
	b = appendRequest(b, &c.Request)
	b = binary.AppendUvarint(b, c.Target)
	return session.AppendBytes(b, c.Name)
}

func (c *Cancel) read(r *reader) {
	r.request(&c.Request)
	c.Target, c.Name = r.Uint64(), r.name()
}

const kindSetValue kind = 9

func (*SetValue) kind() kind             { return kindSetValue }
func (c *SetValue) apply(t *Table) Reply { return t.setValue(c) }

func (c *SetValue) appendTo(b []byte) []byte {
	b = appendRequest(b, &c.Request)
	b = session.AppendBytes(b, c.Name)
	b = binary.AppendUvarint(b, c.Token)
	b = append(b, c.LeaseID[:]...)
	return session.AppendBytes(b, c.Value)
}

func (c *SetValue) read(r *reader) {
	r.request(&c.Request)
	c.Name, c.Token = r.name(), r.Uint64()
	r.Fixed(c.LeaseID[:])
	c.Value = r.bytes()
}

func appendLease(b []byte, name string, id session.ID, token uint64) []byte {
	b = session.AppendBytes(b, name)
	b = append(b, id[:]...)
	return binary.AppendUvarint(b, token)
}

func (r *reader) lease(name *string, id *session.ID, token *uint64) {
	*name = r.name()
	r.Fixed(id[:])
	*token = r.Uint64()
}

const kindRenewLease kind = 10

func (*RenewLease) kind() kind             { return kindRenewLease }
func (c *RenewLease) apply(t *Table) Reply { return t.renewLease(c) }

func (c *RenewLease) appendTo(b []byte) []byte {
	return session.AppendDuration(appendLease(b, c.Name, c.ID, c.Token), c.TTL)
}

func (c *RenewLease) read(r *reader) {
	r.lease(&c.Name, &c.ID, &c.Token)
	c.TTL = r.Duration()
}

const (
	kindReleaseLease   kind = 11
	kindDelayedRelease kind = 25 // ReleaseLease with a delay
)

func (c *ReleaseLease) kind() kind {
	if c.After != 0 {
		return kindDelayedRelease
	}
	return kindReleaseLease
}

func (c *ReleaseLease) apply(t *Table) Reply { return t.releaseLease(c) }

func (c *ReleaseLease) appendTo(b []byte) []byte {
	b = appendLease(b, c.Name, c.ID, c.Token)
	if c.After != 0 {
		b = session.AppendDuration(b, c.After)
	}
	return b
}

func (c *ReleaseLease) read(r *reader) { r.lease(&c.Name, &c.ID, &c.Token) }

// delayedRelease decodes a ReleaseLease with a delay.
type delayedRelease struct{ *ReleaseLease }

func (c delayedRelease) read(r *reader) {
	c.ReleaseLease.read(r)
	c.After = r.Duration()
}

const kindTakeLease kind = 12

func (*TakeLease) kind() kind             { return kindTakeLease }
func (c *TakeLease) apply(t *Table) Reply { return t.takeLease(c) }

func (c *TakeLease) appendTo(b []byte) []byte {
	b = appendLease(b, c.Name, c.ID, c.Token)
	b = append(b, c.NewID[:]...)
	b = session.AppendDuration(b, c.TTL)
	return session.AppendBytes(b, c.Metadata)
}

func (c *TakeLease) read(r *reader) {
	r.lease(&c.Name, &c.ID, &c.Token)
	r.Fixed(c.NewID[:])
	c.TTL, c.Metadata = r.Duration(), r.bytes()
}
