package checker

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/model"
	"github.com/lockd/lockd/session"
)

// replayer replays the log through internal/test/model and compares the results with the responses
// that clients received. The log defines the order of all commands. To establish linearizability,
// every response must follow from that order, and the order must be consistent with real time.
type replayer struct {
	report  *report
	traffic *traffic
	log     []Entry

	commands     []locktable.Command // decoded entries; nil for entries without a command
	lastReplayed uint64              // last index that was replayed successfully
	model        *model.Model
	pools        *poolReplayer
	unmodeled    map[commandKey]bool   // commands that concern pools
	firstIndex   map[commandKey]uint64 // index at which each command first appears
	outcomes     map[commandKey][]locktable.Reply
	sessionEnds  map[session.Ref]sessionEnd
	grants       map[uint64]*grant // by token
	points       []linearizationPoint
	revocations  []locktable.Revocation // revocations of session holds
}

// grant is a grant found in the log.
type grant struct {
	index     uint64
	names     []string
	reentered bool // the hold was acquired more than once
}

// sessionEnd is the end of a session found in the log.
type sessionEnd struct {
	offset int // offset in replayer.log
	reason locktable.EndReason
}

// linearizationPoint is the position of a client operation in the log, together with the
// operation's real-time interval.
type linearizationPoint struct {
	index          uint64
	rank           rank
	call, received int64 // received is forever if there was no response
	detail         fmt.Stringer
}

// rank orders the linearization points that have the same log index.
type rank uint8

const (
	rankCommand rank = iota // the entry is the operation's own command
	rankEffect              // the entry resolved an earlier request
	rankRead                // the entry is the last one that a read observed
)

// replay replays the log through the model and checks the reads along the way. It returns nil if
// the replay cannot start.
func replay(log []Entry, t *traffic, r *report) *replayer {
	rp := &replayer{
		report:      r,
		traffic:     t,
		log:         log,
		firstIndex:  map[commandKey]uint64{},
		unmodeled:   map[commandKey]bool{},
		outcomes:    map[commandKey][]locktable.Reply{},
		sessionEnds: map[session.Ref]sessionEnd{},
		grants:      map[uint64]*grant{},
	}
	if len(log) == 0 {
		return nil
	}
	if len(log[0].Command) > 0 {
		r.add("model",
			fmt.Sprintf("applied logs are incomplete: they start at entry %d, which is a command", log[0].Index))
		return nil
	}
	if !rp.decode() {
		return nil
	}
	var err error
	if rp.pools, err = newPoolReplayer(&log[0], rp.commands); err != nil {
		r.add("model", fmt.Sprintf("replay entry %d: %v", log[0].Index, err))
		return nil
	}
	rp.model = model.New()
	rp.model.Apply(log[0].Index, log[0].Term, &locktable.Incarnate{Incarnation: [16]byte{1}, Seed: log[0].Token}, 0)
	rp.model.RaiseToMinVersion()
	reads := t.reads
	for i := range log {
		reads = rp.checkReadsBefore(reads, log[i].Index)
		if !rp.applyEntry(i) {
			return rp
		}
		rp.lastReplayed = log[i].Index
	}
	reads = rp.checkReadsBefore(reads, log[len(log)-1].Index+1)
	for _, op := range reads {
		r.add("lost", fmt.Sprintf("read returned index %d, but the log ends at %d", op.index, log[len(log)-1].Index),
			op)
	}
	return rp
}

// isComplete reports whether the whole log was replayed.
func (rp *replayer) isComplete() bool { return rp.lastReplayed == rp.log[len(rp.log)-1].Index }

// endedBetween reports whether the session that was opened at index min(a, b) had ended by index
// max(a, b).
func (rp *replayer) endedBetween(id session.ID, a, b uint64) bool {
	e, ok := rp.sessionEnds[session.Ref{ID: id, Index: min(a, b)}]
	return ok && rp.log[e.offset].Index <= max(a, b)
}

// decode decodes the commands in the log and reports whether all of them are valid.
func (rp *replayer) decode() bool {
	rp.commands = make([]locktable.Command, len(rp.log))
	for i := range rp.log {
		e := &rp.log[i]
		if len(e.Command) == 0 {
			continue
		}
		cmd, err := locktable.Decode(e.Command)
		if err != nil {
			rp.report.add("model", fmt.Sprintf("decode entry %d: %v", e.Index, err))
			return false
		}
		rp.commands[i] = cmd
		if key, ok := logKey(cmd); ok {
			if _, seen := rp.firstIndex[key]; !seen {
				rp.firstIndex[key] = e.Index
			}
		}
	}
	return true
}

// checkReadsBefore checks the reads that observed a log index lower than the given one, and returns
// the remaining reads.
func (rp *replayer) checkReadsBefore(reads []*readOp, index uint64) []*readOp {
	for len(reads) > 0 && reads[0].index < index {
		rp.checkRead(reads[0])
		reads = reads[1:]
	}
	return reads
}

// applyEntry applies log[i] to the model and reports whether the replay can continue.
func (rp *replayer) applyEntry(i int) bool {
	e := &rp.log[i]
	cmd := rp.commands[i]
	early, late, err := rp.pools.apply(e)
	if err != nil {
		rp.report.add("model", fmt.Sprintf("replay entry %d: %v", e.Index, err))
		return false
	}
	if cmd == nil {
		return true
	}
	if _, ok := cmd.(*locktable.Incarnate); ok {
		rp.report.add("model",
			fmt.Sprintf("entry %d starts a new cluster incarnation; check each incarnation separately", e.Index),
			nodeEntry{"log", e})
		return false
	}
	prevCounter := rp.model.LastToken()
	if rp.pools.coversCommand(cmd) {
		key, _ := logKey(cmd)
		rp.unmodeled[key] = true
		cmd = &locktable.Tick{Term: e.Term} // the entry still advances the cluster time
	}
	rp.skipGrants(early)
	reply, effects := rp.model.Apply(e.Index, e.Term, cmd, stampOf(e.Command))
	rp.skipGrants(late)
	if key, ok := logKey(cmd); ok {
		rp.outcomes[key] = append(rp.outcomes[key], reply)
	}
	for _, x := range effects {
		switch x.Kind { //nolint:exhaustive // other effects are not checked
		case locktable.WaitEnded:
			key := commandKey{kind: wire.TypeAcquire, id: x.Session.ID, index: x.Session.Index, seq: x.Seq}
			rp.outcomes[key] = append(rp.outcomes[key], x.Reply)
		case locktable.Revoked:
			rp.recordRevocation(e.Index, &x)
		case locktable.Ended:
			rp.sessionEnds[x.Session] = sessionEnd{i, x.How}
		}
	}
	if raise, ok := cmd.(*locktable.RaiseTokens); ok && reply.Code == locktable.OK {
		prevCounter = max(prevCounter, raise.Seed) // the skipped tokens were not granted
	}
	for token := prevCounter + 1; token <= rp.model.LastToken(); token++ {
		rp.grants[token] = &grant{index: e.Index, names: rp.model.HoldNames(token)}
	}
	for _, x := range slices.Concat(early, late) {
		rp.grants[x.Token] = &grant{index: e.Index, names: []string{x.Name}}
	}
	if g := rp.grants[reply.Token]; g != nil && reply.Code == locktable.Reentered {
		g.reentered = true
	}
	if rp.model.LastToken() != e.Token {
		rp.report.add("model", fmt.Sprintf("token counter is %d on the nodes, but %d in the model",
			e.Token, rp.model.LastToken()), nodeEntry{"log", e})
		return false // all later entries would differ too
	}
	return true
}

// stampOf returns the cluster time of an encoded command, which follows the version and kind bytes.
func stampOf(command []byte) time.Duration {
	return time.Duration(binary.BigEndian.Uint64(command[2:]))
}

// checkRead compares the result of a read with the model, which must be at the read's index.
func (rp *replayer) checkRead(op *readOp) {
	rp.report.Responses++
	if !op.stale {
		rp.report.Reads++
		rp.points = append(rp.points,
			linearizationPoint{index: op.index, rank: rankRead, call: op.call, received: op.received, detail: op})
	}
	switch query := op.request.(type) {
	case *wire.Get:
		if got, ok := op.reply.(*wire.LockReply); ok {
			if want, found := rp.model.Lock(query.Name); got.Found != found || !lockMatches(&got.Lock, &want) {
				rp.report.add("model", fmt.Sprintf("read result differs from the model at entry %d", op.index),
					op, fmt.Sprintf("model: %+v", want))
			}
		}
	case *wire.CheckTokens:
		got, ok := op.reply.(*wire.TokensReply)
		for i := 0; ok && i < min(len(query.Tokens), len(got.Checks)); i++ {
			name := query.Tokens[i].Name
			token := query.Tokens[i].Token
			validity := got.Checks[i].Validity
			if want := rp.model.CheckToken(name, token); uint8(want) != uint8(validity) {
				text := fmt.Sprintf("token %d of %s was reported as %v, which differs from the model at entry %d",
					token, name, validity, op.index)
				rp.report.add("model", text, op, fmt.Sprintf("model: %v", want))
			}
		}
	}
}

func lockMatches(got *wire.Lock, want *locktable.View) bool {
	return int(got.HolderCount) == want.Held && int(got.WaiterCount) == want.Queue && got.Floor == want.Floor &&
		len(got.Holders) <= len(want.Holders) &&
		slices.EqualFunc(got.Holders, want.Holders[:len(got.Holders)],
			func(a wire.Holder, b locktable.Holder) bool { return a.Token == b.Token })
}

func (op *readOp) String() string {
	return fmt.Sprintf("%s: %T%+v [%s, %s]: %T%+v",
		op.process, op.request, op.request, formatTime(op.call), formatTime(op.received), op.reply, op.reply)
}

// checkResponses compares every response to a command with the model. It passes the commands that
// received no response to checkUnacked.
func (rp *replayer) checkResponses() {
	last := rp.log[len(rp.log)-1].Index
	for _, req := range rp.traffic.commands {
		index, inLog := rp.firstIndex[req.commandKey]
		if len(req.responses) == 0 {
			rp.checkUnacked(req, index, inLog)
			continue
		}
		replies := rp.outcomes[req.commandKey]
		if len(replies) > 8 {
			slices.SortStableFunc(replies,
				func(a, b locktable.Reply) int { return cmp.Compare(a.Index, b.Index) })
		}
		for i, resp := range req.responses {
			rp.report.Responses++
			switch {
			case resp.index > last:
				rp.report.add("lost", fmt.Sprintf("response has index %d, but the log ends at %d", resp.index, last),
					req, resp)
			case !inLog:
				rp.report.add("lost", "request received a response but is not in the log", req, resp)
			case rp.unmodeled[req.commandKey]:
			case resp.index <= rp.lastReplayed && index <= rp.lastReplayed && !matchesModel(resp, replies):
				rp.report.add("model", "response differs from the model", req, resp, fmt.Sprintf("model: %+v", replies))
			}
			p := linearizationPoint{index: index, call: req.call, received: resp.received, detail: exchange{req, resp}}
			if (i > 0 || req.kind == wire.TypeAcquire) && resp.index > index {
				p.index, p.rank = resp.index, rankEffect
			}
			rp.points = append(rp.points, p)
		}
	}
}

// exchange is a request with one of its responses. It appears in violation details.
type exchange struct {
	req  *request
	resp response
}

func (e exchange) String() string { return fmt.Sprint(e.req, "; ", e.resp) }

// checkUnacked counts a request that received no response. If every attempt was rejected, it also
// checks that the request is not in the log.
func (rp *replayer) checkUnacked(req *request, index uint64, inLog bool) {
	if !inLog {
		rp.report.UnackedDropped++
		return
	}
	rp.report.UnackedApplied++
	rp.points = append(rp.points, linearizationPoint{index: index, call: req.call, received: forever, detail: req})
	if req.rejections == req.attempts {
		rp.report.add("rejected", "request is in the log, but every attempt was rejected as having no effect",
			req, fmt.Sprintf("entry %d", index))
	}
}

// matchesModel reports whether resp equals one of the model's replies. If there are more than 8
// replies, they must be sorted by index.
func matchesModel(resp response, replies []locktable.Reply) bool {
	from := 0
	if len(replies) > 8 {
		from, _ = slices.BinarySearchFunc(replies, resp.index,
			func(r locktable.Reply, index uint64) int { return cmp.Compare(r.Index, index) })
	}
	o := resp.outcome
	for _, r := range replies[from:] {
		if len(replies) > 8 && r.Index > resp.index {
			return false
		}
		same := r.Index == resp.index && uint16(r.Code) == uint16(o.Code) && r.Token == o.Token &&
			r.Floor == o.Floor && r.Deadline == o.Deadline &&
			uint8(r.Previous.How) == uint8(o.PreviousHold.How) && r.Previous.Token == o.PreviousHold.Token &&
			r.PreviousResult == o.PreviousResult
		if same && uint64(r.Ahead) == o.WaitersAhead && (uint64(r.Behind) == o.WaitersBehind || o.WaitersBehind == 0) {
			return true
		}
	}
	return false
}

// checkSessions compares keepalive responses and SessionEnded events with the log.
func (rp *replayer) checkSessions() {
	for ref, list := range rp.traffic.renewals {
		ended, hasEnded := rp.sessionEnds[ref]
		for i := range list {
			ka := &list[i]
			if ka.received == 0 {
				continue
			}
			rp.report.Responses++
			rp.points = append(rp.points, linearizationPoint{
				index:    ka.index,
				rank:     rankRead,
				call:     ka.sent,
				received: ka.received,
				detail:   sessionRenewal{ref, ka},
			})
			switch endedByIndex := hasEnded && rp.log[ended.offset].Index <= ka.index; {
			case ka.index > rp.lastReplayed:
			case ka.status == wire.Renewed && endedByIndex:
				rp.report.add("model", fmt.Sprintf("session was renewed at entry %d, but it ended at entry %d",
					ka.index, rp.log[ended.offset].Index), sessionRenewal{ref, ka})
			case ka.status == wire.Renewed:
				rp.report.Renewals++
			case ka.status == wire.Ended && !endedByIndex:
				rp.report.add("model", fmt.Sprintf("session was reported as ended at entry %d, but it was still live",
					ka.index), sessionRenewal{ref, ka})
			}
		}
	}
	for _, x := range rp.traffic.endEvents {
		rp.report.Responses++
		ended, hasEnded := rp.sessionEnds[x.ref]
		if (x.index <= rp.lastReplayed && !hasEnded) ||
			(hasEnded && (rp.log[ended.offset].Index != x.index || uint8(ended.reason) != uint8(x.reason))) {
			text := fmt.Sprintf(
				"%s was notified at %s that session %v ended at entry %d (%v), which does not match the log",
				x.process, formatTime(x.received), x.ref, x.index, x.reason)
			rp.report.add("model", text)
		}
	}
}

// sessionRenewal is a keepalive together with its session. It appears in violation details.
type sessionRenewal struct {
	ref session.Ref
	ka  *renewal
}

func (r sessionRenewal) String() string {
	return fmt.Sprintf("%s: keepalive %d of %v [%s, %s]: status %d as of entry %d",
		r.ka.process, r.ka.number, r.ref, formatTime(r.ka.sent), formatTime(r.ka.received),
		r.ka.status, r.ka.index)
}

// checkRealTime checks that the log order is consistent with real time: an operation that completed
// before another started must precede it in the log.
func (rp *replayer) checkRealTime() {
	slices.SortStableFunc(rp.points, func(a, b linearizationPoint) int {
		return cmp.Or(cmp.Compare(a.index, b.index), cmp.Compare(a.rank, b.rank), cmp.Compare(a.call, b.call))
	})
	// Among the operations that precede the current one in the log, latest is the operation that
	// started last.
	var latest *linearizationPoint
	for i := range rp.points {
		p := &rp.points[i]
		if latest != nil && p.received < latest.call {
			rp.report.add("real time",
				fmt.Sprintf("operation at entry %d completed before the operation at entry %d started",
					p.index, latest.index),
				p.detail, latest.detail)
		}
		if latest == nil || p.call > latest.call {
			latest = p
		}
	}
}
