package locktable

import (
	"encoding/binary"
	"time"

	"github.com/lockd/lockd/session"
)

// This file has the commands by which people and holders steer locks. All of them need cluster version 3, as do the last fields of Acquire.

// Break ends the hold of one token against its holder's will. It needs no session and may be repeated. The holder of a session is told at once
// and has until its grace is over; the leader then proposes an EndBroken. A lease ends when it is not renewed any more, and it cannot be renewed
// beyond its grace.
type Break struct {
	Header
	Name   string
	Token  uint64        // of the hold that the operator saw: no other one is broken
	By     string        // who breaks it, at most ByMax bytes
	Reason string        // at most ReasonMax bytes
	Grace  time.Duration // for the holder to end by itself, at most GraceMax
	Now    bool          // end it in this entry: the holder may still believe that it holds the lock
}

// EndBroken ends a hold that a Break has marked. The leader proposes it when the holder cannot believe in its hold any more. It is ignored if
// Term is not the term of its entry.
type EndBroken struct {
	Header
	Term  uint64
	Name  string
	Token uint64
}

// Nominate names the waiter that gets the locks of an exclusive hold when that is released, whoever stands before it. The waiter is told, so that
// it can prepare. A later Nominate replaces it.
type Nominate struct {
	Header
	Request
	Name      string
	Token     uint64
	Successor uint64 // opening index of the waiter's session; 0: whoever waits for Name first
	Waiter    uint64 // seq of its Acquire
}

// Ready tells the holder that a waiter which was nominated has prepared.
type Ready struct {
	Header
	Request
	Target uint64 // seq of its Acquire
}

// SetSlots changes how many slots a lock has, while it is in use. From then on the number that a request names does not count. A lock with fewer
// holders than before grants nothing until there is room. It needs no session and may be repeated.
type SetSlots struct {
	Header
	Name  string
	Limit uint32 // 1 to SlotsMax; 0: the number counts again that the next request names when nobody uses the lock
}

const kindBreak kind = 16

func (*Break) kind() kind             { return kindBreak }
func (c *Break) apply(t *Table) Reply { return t.breakHold(c) }

func (c *Break) appendTo(b []byte) []byte {
	b = session.AppendBytes(b, c.Name)
	b = binary.AppendUvarint(b, c.Token)
	b = session.AppendBytes(session.AppendBytes(b, c.By), c.Reason)
	return session.AppendBool(session.AppendDuration(b, c.Grace), c.Now)
}

func (c *Break) read(r *reader) {
	c.Name, c.Token, c.By, c.Reason = r.name(), r.Uint64(), string(r.bytes()), string(r.bytes())
	c.Grace, c.Now = r.Duration(), r.Bool()
}

const kindEndBroken kind = 17

func (*EndBroken) kind() kind             { return kindEndBroken }
func (c *EndBroken) apply(t *Table) Reply { return t.finishBreak(c) }

func (c *EndBroken) appendTo(b []byte) []byte {
	return binary.AppendUvarint(session.AppendBytes(binary.AppendUvarint(b, c.Term), c.Name), c.Token)
}

func (c *EndBroken) read(r *reader) { c.Term, c.Name, c.Token = r.Uint64(), r.name(), r.Uint64() }

const kindNominate kind = 18

func (*Nominate) kind() kind             { return kindNominate }
func (c *Nominate) apply(t *Table) Reply { return t.nominate(c) }

func (c *Nominate) appendTo(b []byte) []byte {
	b = session.AppendBytes(appendRequest(b, &c.Request), c.Name)
	b = binary.AppendUvarint(b, c.Token)
	return binary.AppendUvarint(binary.AppendUvarint(b, c.Successor), c.Waiter)
}

func (c *Nominate) read(r *reader) {
	r.request(&c.Request)
	c.Name, c.Token, c.Successor, c.Waiter = r.name(), r.Uint64(), r.Uint64(), r.Uint64()
}

const kindReady kind = 19

func (*Ready) kind() kind             { return kindReady }
func (c *Ready) apply(t *Table) Reply { return t.ready(c) }

func (c *Ready) appendTo(b []byte) []byte {
	return binary.AppendUvarint(appendRequest(b, &c.Request), c.Target)
}

func (c *Ready) read(r *reader) {
	r.request(&c.Request)
	c.Target = r.Uint64()
}

const kindSetSlots kind = 20

func (*SetSlots) kind() kind             { return kindSetSlots }
func (c *SetSlots) apply(t *Table) Reply { return t.setSlots(c) }

func (c *SetSlots) appendTo(b []byte) []byte {
	return binary.AppendUvarint(session.AppendBytes(b, c.Name), uint64(c.Limit))
}

func (c *SetSlots) read(r *reader) { c.Name, c.Limit = r.name(), uint32(r.Uint(SlotsMax)) }
