package checker

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// traffic holds the requests and responses that are reconstructed from the recorded frames.
type traffic struct {
	commands  []*request // sorted by first send time
	byKey     map[commandKey]*request
	reads     []*readOp // sorted by log index
	renewals  map[session.Ref][]renewal
	endEvents []endEvent // SessionEnded events
	ttls      map[session.ID]time.Duration
	// revokedAt maps the token of a session hold to the time at which its revocation was first
	// received.
	revokedAt map[uint64]int64
}

// commandKey identifies a command. All retries of a command have the same key. Session requests are
// identified by their sequence number, and other commands by their arguments.
type commandKey struct {
	kind       wire.Type
	id         session.ID
	index, seq uint64
	args       string
}

// request is a command together with all of its retries and responses.
type request struct {
	commandKey

	process    string
	message    wire.Message
	call       int64 // time of the first attempt
	attempts   int   // number of attempts
	rejections int   // attempts that were rejected as having no effect
	responses  []response
}

// response is the outcome of a request as a client received it.
type response struct {
	received int64
	index    uint64
	outcome  wire.Outcome
}

// readOp is a completed read.
type readOp struct {
	process        string
	call, received int64
	index          uint64
	stale          bool
	request        wire.Message
	reply          wire.Message
}

// renewal is a keepalive and its response.
type renewal struct {
	number         uint64
	sent, received int64 // received is 0 if there was no response
	status         wire.KeepAliveResult
	index          uint64
	process        string
}

// endEvent is a SessionEnded event that a client received.
type endEvent struct {
	process  string
	received int64
	ref      session.Ref
	reason   locktypes.EndReason
	index    uint64
}

// callID identifies one attempt of a request on a connection.
type callID struct {
	process  string
	conn, id uint64
}

// buildTraffic matches the requests and responses in frames, which must be sorted by time.
func buildTraffic(frames []Frame) *traffic {
	t := &traffic{
		byKey:    map[commandKey]*request{},
		renewals: map[session.Ref][]renewal{},
		ttls:     map[session.ID]time.Duration{},
	}
	t.revokedAt = map[uint64]int64{}
	inFlight := map[callID]*request{}
	reads := map[callID]*readOp{}
	for i := range frames {
		f := &frames[i]
		if f.Outbound {
			t.addRequest(f, inFlight, reads)
		} else {
			t.addResponse(f, inFlight, reads)
		}
	}
	slices.SortStableFunc(t.reads, func(a, b *readOp) int { return cmp.Compare(a.index, b.index) })
	return t
}

func (t *traffic) addRequest(f *Frame, inFlight map[callID]*request, reads map[callID]*readOp) {
	switch m := f.Message.(type) {
	case *wire.KeepAlive:
		ref := sessionRef(m.Session)
		t.renewals[ref] = append(t.renewals[ref], renewal{number: m.Number, sent: f.Time, process: f.Process})
		return
	case *wire.Get:
		reads[callID{f.Process, f.Conn, m.ID}] = &readOp{process: f.Process, call: f.Time, stale: m.Stale, request: m}
		return
	case *wire.CheckTokens:
		reads[callID{f.Process, f.Conn, m.ID}] = &readOp{process: f.Process, call: f.Time, request: m}
		return
	case *wire.Open:
		t.ttls[m.Session] = m.TTL
		if m.Grace > 0 {
			t.ttls[m.Session] = m.Grace
		}
	}
	key, requestID, ok := messageKey(f.Message)
	if !ok {
		return
	}
	req := t.byKey[key]
	if req == nil {
		req = &request{commandKey: key, process: f.Process, message: f.Message, call: f.Time}
		t.byKey[key] = req
		t.commands = append(t.commands, req)
	}
	req.attempts++
	inFlight[callID{f.Process, f.Conn, requestID}] = req
}

func (t *traffic) addResponse(f *Frame, inFlight map[callID]*request, reads map[callID]*readOp) {
	switch m := f.Message.(type) {
	case *wire.Reply:
		if req := inFlight[callID{f.Process, f.Conn, m.ID}]; req != nil {
			req.responses = append(req.responses, response{f.Time, m.Index, m.Outcome})
		}
	case *wire.Failure:
		if req := inFlight[callID{f.Process, f.Conn, m.ID}]; req != nil && m.NoEffect {
			req.rejections++
		}
	case *wire.WaitOver:
		key := commandKey{kind: wire.TypeAcquire, id: m.Session.ID, index: m.Session.Index, seq: m.Seq}
		if req := t.byKey[key]; req != nil {
			req.responses = append(req.responses, response{f.Time, m.Index, m.Outcome})
		}
	case *wire.LockReply:
		t.finishRead(f, m.ID, m.Index, reads)
	case *wire.TokensReply:
		t.finishRead(f, m.ID, m.Index, reads)
	case *wire.Revoked:
		if _, seen := t.revokedAt[m.Token]; !seen && !m.Pending {
			t.revokedAt[m.Token] = f.Time
		}
	case *wire.SessionEnded:
		t.endEvents = append(t.endEvents, endEvent{f.Process, f.Time, sessionRef(m.Session), m.EndReason, m.Index})
	case *wire.KeepAliveResponse:
		list := t.renewals[sessionRef(m.Session)]
		for i := len(list) - 1; i >= 0; i-- { // search backward: the match is usually recent
			if list[i].number == m.Number {
				list[i].received = f.Time
				list[i].status = m.Result
				list[i].index = m.Index
				break
			}
		}
	}
}

func (t *traffic) finishRead(f *Frame, id, index uint64, reads map[callID]*readOp) {
	if req := reads[callID{f.Process, f.Conn, id}]; req != nil {
		req.received = f.Time
		req.index = index
		req.reply = f.Message
		t.reads = append(t.reads, req)
		delete(reads, callID{f.Process, f.Conn, id})
	}
}

// minHoldTokens returns the tokens that were granted with a minimum hold time.
func (t *traffic) minHoldTokens() map[uint64]bool {
	tokens := map[uint64]bool{}
	for _, req := range t.commands {
		if m, ok := req.message.(*wire.Acquire); ok && m.MinHold > 0 {
			for _, resp := range req.responses {
				if resp.outcome.Code == wire.Granted || resp.outcome.Code == wire.Reentered {
					tokens[resp.outcome.Token] = true
				}
			}
		}
	}
	return tokens
}

func sessionRef(ref wire.Ref) session.Ref { return session.Ref{ID: ref.ID, Index: ref.Index} }

// messageKey returns the key of the command in m and the request ID of m on its connection. It
// reports false if m is not a command.
func messageKey(m wire.Message) (key commandKey, requestID uint64, ok bool) {
	key.kind = m.Type()
	setSession := func(req *wire.Request) {
		key.id = req.Session.ID
		key.index = req.Session.Index
		key.seq = req.Seq
	}
	switch m := m.(type) {
	case *wire.Open:
		key.id, requestID = m.Session, m.ID
	case *wire.Close:
		key.id = m.Session.ID
		key.index = m.Session.Index
		requestID = m.ID
	case *wire.Acquire:
		setSession(&m.Request)
		requestID = m.ID
	case *wire.Release:
		setSession(&m.Request)
		requestID = m.ID
	case *wire.Cancel:
		setSession(&m.Request)
		requestID = m.ID
	case *wire.SetValue:
		setSession(&m.Request)
		requestID = m.ID
	case *wire.RenewLease:
		key.id = m.Lease
		key.index = m.Token
		key.args = fmt.Sprint(m.Name, m.TTL)
		requestID = m.ID
	case *wire.ReleaseLease:
		key.id = m.Lease
		key.index = m.Token
		key.args = m.Name
		requestID = m.ID
	case *wire.TakeLease:
		key.id = m.Lease
		key.index = m.Token
		key.args = fmt.Sprint(m.Name, m.TTL, m.NewLease)
		requestID = m.ID
	default:
		return key, 0, false
	}
	return key, requestID, true
}

// logKey returns the key of a command in the log. It reports false for commands that are not
// tracked.
func logKey(cmd locktable.Command) (key commandKey, ok bool) {
	setSession := func(kind wire.Type, req *locktable.Request) {
		key.kind = kind
		key.id = req.Session.ID
		key.index = req.Session.Index
		key.seq = req.Seq
	}
	switch c := cmd.(type) {
	case *locktable.Open:
		key.kind, key.id = wire.TypeOpen, c.ID
	case *locktable.Close:
		key.kind = wire.TypeClose
		key.id = c.Session.ID
		key.index = c.Session.Index
	case *locktable.Acquire:
		setSession(wire.TypeAcquire, &c.Request)
	case *locktable.Release:
		setSession(wire.TypeRelease, &c.Request)
	case *locktable.Cancel:
		setSession(wire.TypeCancel, &c.Request)
	case *locktable.SetValue:
		setSession(wire.TypeSetValue, &c.Request)
	case *locktable.RenewLease:
		key.kind = wire.TypeRenewLease
		key.id = c.ID
		key.index = c.Token
		key.args = fmt.Sprint(c.Name, c.TTL)
	case *locktable.ReleaseLease:
		key.kind = wire.TypeReleaseLease
		key.id = c.ID
		key.index = c.Token
		key.args = c.Name
	case *locktable.TakeLease:
		key.kind = wire.TypeTakeLease
		key.id = c.ID
		key.index = c.Token
		key.args = fmt.Sprint(c.Name, c.TTL, c.NewID)
	default:
		return key, false
	}
	return key, true
}

// isFinal reports whether code is the final outcome of a request, as opposed to an intermediate
// status. A request has only one final outcome.
func isFinal(code wire.Code) bool {
	switch code {
	case wire.Queued, wire.SessionUnknown, wire.StaleSeq, wire.WindowFull:
		return false
	default:
		return true
	}
}

func (req *request) String() string {
	return fmt.Sprintf("%s: %T%+v, %d attempts, first at %s",
		req.process, req.message, req.message, req.attempts, formatTime(req.call))
}

func (resp response) String() string {
	o := resp.outcome
	text := fmt.Sprintf("response at %s as of entry %d: %v", formatTime(resp.received), resp.index, o.Code)
	if o.Token > 0 {
		text += fmt.Sprintf(", token %d, floor %d", o.Token, o.Floor)
	}
	if o.Deadline > 0 {
		text += fmt.Sprintf(", until %v", o.Deadline)
	}
	return text + fmt.Sprintf(", %d ahead, %d behind, previous %v %d",
		o.WaitersAhead, o.WaitersBehind, o.PreviousHold.How, o.PreviousHold.Token)
}
