package historystore

import (
	"cmp"
	"encoding/binary"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// Kind identifies the type of a [Record]. The values are part of the file format.
type Kind uint8

// Record kinds.
const (
	Hold        Kind = 0 // an ended hold
	FailedWait  Kind = 1 // a request that left the queue without a grant
	HoldSummary Kind = 2 // short, released holds of one lock in one minute
	WaitSummary Kind = 3 // failed waits for one lock in one minute
	numKinds         = 4
)

func (k Kind) isSummary() bool { return k == HoldSummary || k == WaitSummary }

// Record is an ended hold, a failed wait or a summary. A hold or wait with several names has one
// record per name.
type Record struct {
	Kind Kind
	Name string
	// Began and Ended are wall-clock times. For a summary, they are the earliest start and the
	// latest end.
	Began, Ended time.Time
	// BeganEstimated reports that this node did not observe the start, which may be earlier than
	// Began.
	BeganEstimated bool
	EndReason      locktable.EndReason // set for Hold and HoldSummary
	// Waited is the queue time before the grant of a hold, or the total for a HoldSummary. If
	// WaitKnown is false, it omits the grants that the node did not observe.
	Waited    time.Duration
	WaitKnown bool

	// The following fields are set for Hold and FailedWait.

	Session  session.Ref // public ref; zero for a lease
	Mode     locktable.Mode
	Metadata []byte
	Account  string         // authenticated identity; empty if there is none
	Token    uint64         // fencing token; 0 for a wait
	Break    *Break         // nil unless an operator broke the hold
	Seq      uint64         // sequence number of a wait; with Session, it identifies the wait
	Outcome  locktable.Code // reason why a wait failed
	// FirstBreak is the first request to break the hold if Break replaced it, and nil otherwise.
	FirstBreak *Break

	// The following fields are set for Hold.

	Result   locktable.Result
	Liveness locktypes.LivenessState // of a holder whose session expired
	Retained bool                    // the hold outlasted its holder; see locktable.Event
	Worked   time.Duration           // time from the grant until the hold was retained; 0 if unknown

	// The following fields are set for summaries.

	Minute         uint64 // minute of cluster time; with Name, it identifies the summary on all nodes
	Count          uint64
	Total, Longest time.Duration
	LongestWait    time.Duration // longest queue time before a grant
	LastToken      uint64        // highest token of the summarized holds; 0 if unknown
}

// Break describes an operator's request to end a hold.
type Break struct {
	By, Account, Reason string
	At                  time.Time
}

// recordKey identifies a record among those of its kind, on all nodes.
type recordKey struct {
	name      string
	id        uint64 // token, sequence number or minute
	session   session.Ref
	endReason locktable.EndReason // a hold that a restore has revived ends twice
}

func (r *Record) key() recordKey {
	if r.Kind == FailedWait {
		return recordKey{name: r.Name, id: r.Seq, session: r.Session}
	}
	return recordKey{name: r.Name, id: cmp.Or(r.Token, r.Minute), endReason: r.EndReason}
}

// combine completes r with another node's record of the same hold or wait.
func (r *Record) combine(other *Record) {
	if r.BeganEstimated && (!other.BeganEstimated || other.Began.Before(r.Began)) {
		r.Began, r.BeganEstimated = other.Began, other.BeganEstimated
	}
	r.Waited, r.FirstBreak = max(r.Waited, other.Waited), cmp.Or(r.FirstBreak, other.FirstBreak)
	r.WaitKnown = r.WaitKnown || other.WaitKnown
	if !r.hasWorkEnd() { // the record may be from an older node
		r.Result = other.Result
		r.Liveness = other.Liveness
		r.Retained = other.Retained
		r.Worked = other.Worked
	}
}

func (r *Record) hasWorkEnd() bool {
	return r.Result != (locktable.Result{}) || r.Liveness != locktypes.LivenessUnknown || r.Retained
}

// shift moves the times of r by offset.
func (r *Record) shift(offset time.Duration) {
	r.Began, r.Ended = r.Began.Add(offset), r.Ended.Add(offset)
	for _, request := range [...]*Break{r.Break, r.FirstBreak} {
		if request != nil {
			request.At = request.At.Add(offset)
		}
	}
}

// merge adds another part of the same summary to r.
func (r *Record) merge(part *Record) {
	if r.Count == 0 || part.Began.Before(r.Began) {
		r.Began, r.BeganEstimated = part.Began, part.BeganEstimated
	}
	if part.Ended.After(r.Ended) {
		r.Ended = part.Ended
	}
	r.WaitKnown = part.WaitKnown && (r.WaitKnown || r.Count == 0)
	r.LastToken = max(r.LastToken, part.LastToken)
	r.Count += part.Count
	r.Waited += part.Waited
	r.LongestWait = max(r.LongestWait, part.LongestWait)
	r.Total += part.Total
	r.Longest = max(r.Longest, part.Longest)
}

// Flags of an encoded record. The two highest bits contain the outcome. Release 0.3.0 ignores the
// flags after flagFirstBreak, and the end of a body.
const (
	flagEstimated = 1 << iota
	flagSession
	flagBreak
	flagFirstBreak
	flagWaitKnown
	flagWorkEnd // the body ends with the details of how the work ended

	outcomeShift = 6
)

// appendRecord appends the encoding of r. The fields that queries filter on come first, and the
// others follow in a length-prefixed body, so that a scan can skip them.
func appendRecord(b []byte, r *Record) []byte {
	flags := byte(r.Result.Outcome) << outcomeShift
	if r.WaitKnown {
		flags |= flagWaitKnown
	}
	if r.hasWorkEnd() {
		flags |= flagWorkEnd
	}
	if r.BeganEstimated {
		flags |= flagEstimated
	}
	if r.Session != (session.Ref{}) {
		flags |= flagSession
	}
	if r.Break != nil {
		flags |= flagBreak
	}
	if r.FirstBreak != nil {
		flags |= flagFirstBreak
	}
	b = append(b, byte(r.Kind), byte(r.EndReason), flags)
	b = appendInt64(b, r.Ended.UnixNano())
	b = binary.AppendVarint(b, r.Ended.UnixNano()-r.Began.UnixNano())
	b = appendBytes(b, r.Name)
	var scratch [256]byte
	return appendBytes(b, appendBody(scratch[:0], r, flags))
}

func appendBody(b []byte, r *Record, flags byte) []byte {
	if r.Kind.isSummary() {
		b = appendUvarints(b, r.Minute, r.Count, uint64(r.Total), uint64(r.Longest))
		if r.Waited != 0 || r.LongestWait != 0 || r.LastToken != 0 {
			b = appendUvarints(b, uint64(r.Waited), uint64(r.LongestWait))
		}
		if r.LastToken != 0 {
			b = appendUvarints(b, r.LastToken)
		}
		return b
	}
	b = append(b, byte(r.Mode))
	b = appendUvarints(b, r.Token, uint64(r.Waited), r.Seq, uint64(r.Outcome))
	b = appendBytes(appendBytes(b, r.Metadata), r.Account)
	if flags&flagSession != 0 {
		b = appendUvarints(append(b, r.Session.ID[:]...), r.Session.Index)
	}
	if flags&flagBreak != 0 {
		b = appendBreak(b, r.Break)
	}
	if flags&flagFirstBreak != 0 {
		b = appendBreak(b, r.FirstBreak)
	}
	if flags&flagWorkEnd != 0 {
		b = appendWorkEnd(b, r)
	}
	return b
}

// appendWorkEnd appends the exit code and Worked plus one, so that 0 means that they are absent.
func appendWorkEnd(b []byte, r *Record) []byte {
	var exitCode, worked uint64
	if r.Result.HasExitCode {
		exitCode = uint64(r.Result.ExitCode) + 1
	}
	if r.Retained {
		worked = uint64(r.Worked) + 1
	}
	return appendBytes(appendUvarints(b, exitCode, worked, uint64(r.Liveness)), r.Result.Message)
}

func decodeWorkEnd(d *decoder, r *Record) {
	if exitCode := d.uvarint(); exitCode > 0 {
		r.Result.HasExitCode, r.Result.ExitCode = true, uint32(exitCode-1)
	}
	if worked := d.duration(); worked > 0 {
		r.Retained, r.Worked = true, worked-1
	}
	r.Liveness, r.Result.Message = locktypes.LivenessState(d.uvarint()), string(d.bytes())
}

func appendBreak(b []byte, request *Break) []byte {
	b = appendBytes(appendBytes(appendBytes(b, request.By), request.Account), request.Reason)
	return appendInt64(b, request.At.UnixNano())
}

func decodeBreak(d *decoder) *Break {
	return &Break{
		By: string(d.bytes()), Account: string(d.bytes()), Reason: string(d.bytes()), At: time.Unix(0, d.int64()),
	}
}

// rawRecord is a record whose body is still encoded. It references the decoder's input.
type rawRecord struct {
	kind         Kind
	endReason    locktable.EndReason
	flags        byte
	began, ended int64 // Unix nanoseconds
	name, body   []byte
}

// next decodes the next record into r, and reports whether there was a valid one.
func (d *decoder) next(r *rawRecord) bool {
	if len(d.data) == 0 {
		return false
	}
	head := d.fixed(3)
	r.kind = Kind(head[0])
	r.endReason = locktable.EndReason(head[1])
	r.flags = head[2]
	r.ended = d.int64()
	r.began = r.ended - d.varint()
	r.name, r.body = d.bytes(), d.bytes()
	d.failed = d.failed || r.kind >= numKinds
	return !d.failed
}

// outcome returns the outcome of a hold. It is Interrupted for a lost hold without a report.
func (raw *rawRecord) outcome() locktypes.Outcome {
	return locktable.Result{Outcome: locktypes.Outcome(raw.flags >> outcomeShift)}.After(raw.endReason).Outcome
}

// token returns the token of a hold, without decoding the rest of the body.
func (raw *rawRecord) token() uint64 {
	d := decoder{data: raw.body}
	d.fixed(1) // the mode
	return d.uvarint()
}

// decode returns a copy of the complete record, and reports whether its body is valid.
func (raw *rawRecord) decode() (*Record, bool) {
	r := &Record{
		Kind:           raw.kind,
		Name:           string(raw.name),
		Began:          time.Unix(0, raw.began),
		Ended:          time.Unix(0, raw.ended),
		BeganEstimated: raw.flags&flagEstimated != 0,
		EndReason:      raw.endReason,
		WaitKnown:      raw.flags&flagWaitKnown != 0,
		Result:         locktable.Result{Outcome: locktypes.Outcome(raw.flags >> outcomeShift)},
	}
	d := decoder{data: raw.body}
	if r.Kind.isSummary() {
		r.Minute = d.uvarint()
		r.Count = d.uvarint()
		r.Total = d.duration()
		r.Longest = d.duration()
		if len(d.data) > 0 {
			r.Waited, r.LongestWait = d.duration(), d.duration()
		}
		if len(d.data) > 0 {
			r.LastToken = d.uvarint()
		}
		return r, !d.failed
	}
	r.Mode = locktable.Mode(d.fixed(1)[0])
	r.Token = d.uvarint()
	r.Waited = d.duration()
	r.Seq = d.uvarint()
	r.Outcome = locktable.Code(d.uvarint())
	r.Metadata, r.Account = append([]byte(nil), d.bytes()...), string(d.bytes())
	if raw.flags&flagSession != 0 {
		r.Session = session.Ref{ID: session.ID(d.fixed(len(session.ID{}))), Index: d.uvarint()}
	}
	if raw.flags&flagBreak != 0 {
		r.Break = decodeBreak(&d)
	}
	if raw.flags&flagFirstBreak != 0 {
		r.FirstBreak = decodeBreak(&d)
	}
	if raw.flags&flagWorkEnd != 0 {
		decodeWorkEnd(&d, r)
	}
	return r, !d.failed
}
