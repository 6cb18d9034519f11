package checker

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"

	"github.com/lockd/lockd/client/go"
)

// Recorder records the operations and network traffic of one process. It is safe for concurrent
// use. Each line is a single write, so if the writer is a file, killing the process loses at most
// part of the last line.
type Recorder struct {
	clock func() int64

	mu     sync.Mutex // guards the fields below
	w      io.Writer
	line   []byte
	lastID uint64 // last ID assigned to an operation or connection
	err    error
}

// NewRecorder returns a Recorder that writes to w. The process name must be unique within the
// history. A restarted process must use a new name, even if it appends to the same file.
func NewRecorder(w io.Writer, process string) *Recorder {
	r := &Recorder{w: w, clock: Now}
	r.writeLine(func(b []byte) []byte { return append(append(b, "process "...), strconv.Quote(process)...) })
	return r
}

// UseClock replaces [Now] as the Recorder's clock, for use in simulations. It must be called before
// any other method.
func (r *Recorder) UseClock(clock func() int64) { r.clock = clock }

// Err returns the write errors that have occurred. If it is not nil, the history is incomplete and
// must not be checked.
func (r *Recorder) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

// writeLine writes the line that appendText produces.
func (r *Recorder) writeLine(appendText func(b []byte) []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.line = append(appendText(r.line[:0]), '\n')
	if _, err := r.w.Write(r.line); err != nil {
		r.err = errors.Join(r.err, fmt.Errorf("checker: write history: %w", err))
	}
}

func (r *Recorder) nextID() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastID++
	return r.lastID
}

// writeOperation writes a begin, end or note record for o.
func (r *Recorder) writeOperation(recordType string, o *Operation, at int64) {
	text, err := json.Marshal(o)
	if err != nil {
		panic(fmt.Sprintf("checker: %v", err)) // an Operation always marshals
	}
	r.writeLine(func(b []byte) []byte {
		b = append(append(b, recordType...), ' ')
		b = append(strconv.AppendUint(b, o.ID, 10), ' ')
		b = append(strconv.AppendInt(b, at, 10), ' ')
		return append(b, text...)
	})
}

// writeFrame writes a frame that was received ('<') or sent ('>') on a connection.
func (r *Recorder) writeFrame(conn uint64, direction byte, at int64, frame []byte) {
	r.writeLine(func(b []byte) []byte {
		b = append(b, direction, ' ')
		b = append(strconv.AppendUint(b, conn, 10), ' ')
		b = append(strconv.AppendInt(b, at, 10), ' ')
		return base64.StdEncoding.AppendEncode(b, frame)
	})
}

// Begin records the start of an operation. The caller records its result through the returned
// Pending.
func (r *Recorder) Begin(o Operation) *Pending {
	o.ID = r.nextID()
	p := &Pending{r: r, op: o}
	r.writeOperation("begin", &o, r.clock())
	return p
}

// Note records an instantaneous operation, such as Held or Lost.
func (r *Recorder) Note(o Operation) {
	o.ID = r.nextID()
	r.writeOperation("note", &o, r.clock())
}

// NoteHeld records the current validity deadline of h. It does nothing if the deadline has passed.
func (r *Recorder) NoteHeld(h Hold, keys ...string) {
	if remaining := time.Until(h.ValidUntil()); remaining > 0 {
		r.Note(Operation{Kind: Held, Keys: keys, Token: h.Token(), ValidUntil: r.clock() + int64(remaining)})
	}
}

// Pending is an operation in progress. It is not safe for concurrent use.
type Pending struct {
	r  *Recorder
	op Operation
}

// End records the end of the operation with the given outcome and reason. If set is not nil, End
// first calls it to fill in the result fields.
func (p *Pending) End(outcome Outcome, reason string, set func(o *Operation)) {
	at := p.r.clock()
	if set != nil {
		set(&p.op)
	}
	p.op.Outcome, p.op.Reason = outcome, reason
	p.r.writeOperation("end", &p.op, at)
}

// Hold is a *client.Lock or a *client.Lease.
type Hold interface {
	Token() uint64
	ValidUntil() time.Time
}

// Granted records the end of an Acquire, Renew or HandOver from the values that the client library
// returned.
func (p *Pending) Granted(h Hold, err error) {
	if err != nil {
		p.Done(err)
		return
	}
	p.End(OK, "", func(o *Operation) {
		o.Token = h.Token()
		o.ValidUntil = p.r.clock() + int64(time.Until(h.ValidUntil()))
	})
}

// Done records the end of an operation from the error that the client library returned.
func (p *Pending) Done(err error) {
	if err == nil {
		p.End(OK, "", nil)
		return
	}
	outcome := Unknown
	if e := (*client.Error)(nil); errors.As(err, &e) && e.Known {
		outcome = Rejected
	}
	p.End(outcome, err.Error(), nil)
}
