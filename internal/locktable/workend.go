package locktable

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// Result is a holder's report on the work under a hold.
type Result = locktypes.WorkResult

// WorkEnd contains the details of how a holder's work ended. They require cluster version 7.
type WorkEnd struct {
	Result Result
	// Liveness is the leader's last view of a holder whose session expired.
	Liveness locktypes.LivenessState
	// HoldSpan is the trace context of the span that covers the hold, or nil.
	HoldSpan []byte
	// UnixMilli is the wall-clock time of a release with an outcome, or 0.
	UnixMilli uint64
	// At is the cluster time at which the holder stopped holding the lock. It is set only if the
	// hold was then retained.
	At time.Duration
}

// OrZero returns *e, or the zero value if e is nil.
func (e *WorkEnd) OrZero() WorkEnd {
	if e == nil {
		return WorkEnd{}
	}
	return *e
}

// releaseWorkEnd returns the end reason and the details of a release with the given options.
func releaseWorkEnd(o *Options) (EndReason, *WorkEnd) {
	if o == nil {
		return Released, nil
	}
	e := &WorkEnd{Result: o.Result, HoldSpan: slices.Clone(o.HoldSpan), UnixMilli: o.UnixMilli}
	if o.Lost {
		return Expired, e
	}
	return Released, e
}

// workEnd returns the details of a hold that ends without a release, or nil if there are none.
func (h *hold) workEnd() *WorkEnd {
	if h.session != nil && h.session.Held.liveness != locktypes.LivenessUnknown {
		return &WorkEnd{Liveness: h.session.Held.liveness}
	}
	return h.details().workEnd
}

// keepWorkEnd stores the details of a hold that has just been retained, because its end is reported
// later. The next holder and the job's record do not wait for that.
func (t *Table) keepWorkEnd(h *hold, reason EndReason, at time.Duration, e *WorkEnd) {
	if !t.recordsOutcomes() {
		return
	}
	t.recordRun(h, reason, at, e)
	kept := e.OrZero()
	kept.At = cmp.Or(kept.At, at)
	h.extra.details.workEnd = &kept
	t.addDirtyBytes(kept.size())
}

// size returns an upper bound on both the encoded size and the memory usage of e, which may be nil.
func (e *WorkEnd) size() int {
	if e == nil {
		return 0
	}
	return 96 + len(e.Result.Message) + len(e.HoldSpan)
}

func (e *WorkEnd) appendTo(b []byte) []byte {
	b = append(session.AppendDuration(b, e.At), byte(e.Liveness))
	return appendOptions(b, &Options{Result: e.Result, HoldSpan: e.HoldSpan, UnixMilli: e.UnixMilli})
}

// readHoldWithWorkEnd reads a hold record of the version holdWithWorkEnd, after its first byte.
func (l *Loader) readHoldWithWorkEnd(key []byte, c session.Cursor) (*hold, error) {
	at, liveness := c.Duration(), locktypes.LivenessState(c.Uint(uint64(locktypes.Disconnected)))
	var o Options
	if err := readOptions(&c, &o); err != nil {
		return nil, err
	}
	h, err := l.readHold(key, c)
	if err != nil {
		return nil, err
	}
	if !h.isRetained() {
		return nil, session.ErrRange
	}
	_, e := releaseWorkEnd(&o)
	e.At, e.Liveness = at, liveness
	h.extra.details.workEnd = e
	return h, nil
}

// An end reason shares its byte with the outcome, and with a flag for a following exit code. The
// encoding of an end without an outcome is therefore that of the earlier cluster versions.
const (
	outcomeShift = 3
	hasExitCode  = 1 << 5
)

// appendEnd appends an end reason and a result without its message.
func appendEnd(b []byte, reason EndReason, r *Result) []byte {
	packed := byte(reason) | byte(r.Outcome)<<outcomeShift
	if !r.HasExitCode {
		return append(b, packed)
	}
	return binary.AppendUvarint(append(b, packed|hasExitCode), uint64(r.ExitCode))
}

func readEnd(c *session.Cursor) (reason EndReason, r Result) {
	packed := c.Byte()
	r.Outcome, r.HasExitCode = locktypes.Outcome(packed>>outcomeShift&3), packed&hasExitCode != 0
	if r.HasExitCode {
		r.ExitCode = uint32(c.Uint(1<<32 - 1))
	}
	return EndReason(packed & (1<<outcomeShift - 1)), r
}
