package watch

import (
	"bytes"
	"time"

	"github.com/lockd/lockd/internal/locktable"
)

// Memory usage in bytes, excluding names, values and other data of variable length.
const (
	recordBytes  = 74  // a record and its share of a page
	detailsBytes = 144 // an eventDetails and its entry in detailsPool.latest
)

// record is the compact form of an event in the log.
type record struct {
	name      string
	details   *eventDetails
	index     uint64 // see revision
	at, since time.Duration
	owner     uint64
	number    uint64 // sequence number of a waiter, or token of a hold
	position  uint32 // see revision.event
	kind      locktable.EventKind
	mode      locktable.Mode
	endReason locktable.EndReason
	code      locktable.Code
}

func newRecord(e *locktable.Event, rev revision, details *eventDetails) record {
	r := record{
		name: e.Name, details: details, index: rev.index, at: e.At, since: e.Since, owner: e.Owner,
		number: e.Token, position: uint32(rev.event), kind: e.Kind, mode: e.Mode,
		endReason: e.How, code: e.Code,
	}
	if r.isWait() {
		r.number = e.Seq
	}
	return r
}

func (r *record) isWait() bool {
	return r.kind == locktable.WaitStarted || r.kind == locktable.WaitFailed
}

func (r *record) revision() revision { return revision{r.index, uint64(r.position)} }

// size returns the memory used by r, excluding its details.
func (r *record) size() int { return recordBytes + len(r.name) }

// event returns the recorded event without Event.Waited, which watchers do not receive.
func (r *record) event() locktable.Event {
	d := r.details
	e := locktable.Event{
		Kind: r.kind, Name: r.name, At: r.at, Owner: r.owner, Mode: r.mode, Since: r.since,
		How: r.endReason, Code: r.code, Value: d.value, Metadata: d.metadata, Slots: d.slots, Broken: d.broken,
		Account: d.account,
	}
	e.Session.ID, e.Session.Index = d.sessionID, d.sessionIndex
	if r.isWait() {
		e.Seq = r.number
	} else {
		e.Token = r.number
	}
	return e
}

// eventDetails contains the fields that are usually the same in consecutive events of a session.
// The records of such events share one eventDetails.
type eventDetails struct {
	sessionID       [16]byte
	sessionIndex    uint64
	value, metadata []byte
	account         string
	broken          *locktable.BreakMark
	slots           uint32
	refs            uint32 // number of records that use the details
}

func (d *eventDetails) matches(e *locktable.Event) bool {
	return d.sessionID == e.Session.ID && d.sessionIndex == e.Session.Index &&
		d.broken == e.Broken && d.slots == e.Slots && d.account == e.Account &&
		bytes.Equal(d.metadata, e.Metadata) && bytes.Equal(d.value, e.Value)
}

func (d *eventDetails) size() int { return detailsBytes + len(d.value) + len(d.metadata) }

// detailsPool deduplicates the details of the records in a log. The zero value is an empty pool.
type detailsPool struct {
	latest map[uint64]*eventDetails // by session index; all leases have index 0
	spare  *eventDetails            // unused, kept for reuse
	bytes  int                      // total size of the details in use
}

// get returns the details for e. The caller must pass them to release when it drops the record.
func (p *detailsPool) get(e *locktable.Event) *eventDetails {
	d := p.latest[e.Session.Index]
	if d != nil && d.matches(e) {
		d.refs++
		return d
	}
	d, p.spare = p.spare, nil
	if d == nil {
		d = new(eventDetails)
	}
	*d = eventDetails{
		sessionID: e.Session.ID, sessionIndex: e.Session.Index, value: e.Value, metadata: e.Metadata,
		account: e.Account, broken: e.Broken, slots: e.Slots, refs: 1,
	}
	if p.latest == nil {
		p.latest = make(map[uint64]*eventDetails)
	}
	p.latest[e.Session.Index] = d
	p.bytes += d.size()
	return d
}

func (p *detailsPool) release(d *eventDetails) {
	d.refs--
	if d.refs > 0 {
		return
	}
	if p.latest[d.sessionIndex] == d {
		delete(p.latest, d.sessionIndex)
	}
	p.bytes -= d.size()
	*d = eventDetails{}
	p.spare = d
}
