package checker

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// recordedRun holds the client history and the nodes' applied logs of a generated run. The run is
// correct until a test plants an anomaly in it.
type recordedRun struct {
	history     *History
	appliedLogs []*AppliedLog
}

// generator produces recordedRuns. It runs simulated clients against a real lock table. The clients
// acquire locks, write to resources, crash and lose responses. The generator shares no logic with
// the checks.
type generator struct {
	t          testing.TB
	rng        *rand.Rand
	table      *locktable.Table
	index      uint64
	now        int64 // time of the last entry
	appliedLog []Entry

	clients        []*simClient
	processCount   int
	ops            []Operation
	frames         []Frame
	lastRequestID  uint64
	resources      map[string]*resource
	waitingClients map[commandKey]*simClient
	keyCount       int
	// minHold is the minimum hold time that half of the session holds request.
	minHold time.Duration
}

type resource struct{ highestToken, value, writeSeq uint64 }

// simClient is a simulated client. After a crash it is reused for a new process.
type simClient struct {
	process         string
	ref             session.Ref
	idleAt          int64 // when its current operation ends
	seq             uint64
	lastKeepAlive   int64 // send time of the last keepalive
	keepAliveNumber uint64
	validUntil      int64 // validity deadline
	dead            bool
	hold            *simHold
	wait            *pendingWait
}

type simHold struct {
	token uint64
	keys  []string
	mode  locktable.Mode
	lease session.ID
}

type pendingWait struct {
	op  int // index in generator.ops
	req *wire.Acquire
}

const (
	simTTL               = time.Second
	simKeepAliveInterval = 200 * time.Millisecond
	simValidity          = simTTL/100*99 - simTTL/10
)

func newGenerator(t testing.TB, seed uint64, clients, keys int) *generator {
	g := &generator{
		t: t, rng: rand.New(rand.NewPCG(seed, 7)), table: locktable.NewTable(),
		index: 1, now: int64(time.Hour), keyCount: keys,
		resources: map[string]*resource{}, waitingClients: map[commandKey]*simClient{},
	}
	incarnate := locktable.Encode(&locktable.Incarnate{Incarnation: [16]byte{1}, Seed: 5000})
	if _, err := g.table.Apply(1, 1, incarnate); err != nil {
		t.Fatal(err)
	}
	g.table.RaiseToMinVersion()
	g.index++
	if err := g.table.Skip(g.index, 1); err != nil {
		t.Fatal(err)
	}
	g.recordEntry(nil)
	for range clients {
		g.clients = append(g.clients, &simClient{idleAt: g.now, dead: true})
	}
	return g
}

func (g *generator) recordEntry(command []byte) {
	e := Entry{Index: g.index, Term: 1, Command: command, Token: g.table.Counter(), At: g.now}
	hash, _ := g.table.Hash()
	binary.BigEndian.PutUint64(e.Hash[:8], hash[0])
	binary.BigEndian.PutUint64(e.Hash[8:], hash[1])
	g.appliedLog = append(g.appliedLog, e)
}

func (g *generator) randomDelay(limit time.Duration) int64 { return 1 + g.rng.Int64N(int64(limit)) }

// apply applies cmd shortly after callTime, and notifies the waiters that are granted a lock as a
// result.
func (g *generator) apply(callTime int64, cmd locktable.Command) locktable.Reply {
	g.now = max(g.now+1, callTime+g.randomDelay(2*time.Millisecond))
	g.index++
	data := locktable.Encode(cmd)
	locktable.SetStamp(data, time.Duration(g.now))
	applied, err := g.table.Apply(g.index, 1, data)
	if err != nil {
		g.t.Fatal(err)
	}
	effects := slices.Clone(applied.Effects)
	g.recordEntry(data)
	for _, e := range effects {
		if e.Kind == locktable.WaitEnded {
			g.finishWait(&e)
		}
	}
	return applied.Reply
}

func (g *generator) addFrame(c *simClient, out bool, at int64, m wire.Message) {
	g.frames = append(g.frames, Frame{Process: c.process, Conn: 1, Time: at, Outbound: out, Message: m})
}

func outcomeOf(r locktable.Reply) wire.Outcome {
	return wire.Outcome{
		Code:           wire.Code(r.Code),
		Token:          r.Token,
		Floor:          r.Floor,
		Deadline:       r.Deadline,
		WaitersAhead:   uint64(r.Ahead),
		WaitersBehind:  uint64(r.Behind),
		PreviousHold:   locktypes.HoldEnd{How: r.Previous.How, Token: r.Previous.Token},
		PreviousResult: r.PreviousResult,
	}
}

// finishWait delivers a grant to a waiting client.
func (g *generator) finishWait(e *locktable.Effect) {
	id := commandKey{kind: wire.TypeAcquire, id: e.Session.ID, index: e.Session.Index, seq: e.Seq}
	c := g.waitingClients[id]
	if c == nil || c.dead {
		return
	}
	delete(g.waitingClients, id)
	at := g.now + g.randomDelay(2*time.Millisecond)
	g.addFrame(c, false, at,
		&wire.WaitOver{Session: wireRef(c.ref), Seq: e.Seq, Index: e.Reply.Index, Outcome: outcomeOf(e.Reply)})
	g.recordGrant(c, c.wait.op, at, c.wait.req, e.Reply.Token)
	c.wait, c.idleAt = nil, at
}

func (g *generator) recordGrant(c *simClient, op int, at int64, req *wire.Acquire, token uint64) {
	o := &g.ops[op]
	o.Return, o.Outcome, o.Token, o.ValidUntil = at, OK, token, c.validUntil
	if c.hold = (&simHold{token, req.Names, req.Mode, req.Lease}); req.LeaseTTL > 0 {
		o.ValidUntil = o.Call + int64(req.LeaseTTL)/100*90
	}
}

func wireRef(ref session.Ref) wire.Ref { return wire.Ref{ID: ref.ID, Index: ref.Index} }

func (g *generator) nextID() uint64 { g.lastRequestID++; return g.lastRequestID }

// run generates the given number of operations and returns the recorded run.
func (g *generator) run(operations int) *recordedRun {
	for len(g.ops) < operations {
		c := g.nextClient()
		switch {
		case c.dead:
			g.startClient(c)
		case c.idleAt-c.lastKeepAlive > int64(simKeepAliveInterval):
			g.keepAlive(c)
		case g.rng.IntN(100) == 0:
			g.crash(c)
		case c.hold == nil && g.rng.IntN(5) == 0:
			g.query(c)
		case c.hold == nil:
			g.acquire(c)
		case g.rng.IntN(3) > 0 && c.hold.mode == locktable.Exclusive:
			g.write(c)
		case c.hold.lease != (session.ID{}):
			g.stepLease(c)
		default:
			g.release(c)
		}
	}
	h := &History{Operations: g.ops, Frames: g.frames}
	h.sort()
	return &recordedRun{history: h, appliedLogs: g.appliedLogs()}
}

// nextClient returns the client whose next action is earliest. The only action of a client that is
// waiting for a lock is to send a keepalive.
func (g *generator) nextClient() *simClient {
	return slices.MinFunc(g.clients, func(a, b *simClient) int {
		return cmp.Compare(a.nextActionTime(), b.nextActionTime())
	})
}

func (c *simClient) nextActionTime() int64 {
	if c.wait != nil {
		c.idleAt = max(c.idleAt, c.lastKeepAlive+int64(simKeepAliveInterval)+1)
	}
	return c.idleAt
}

// appliedLogs returns the applied logs of three nodes. The first is complete, the second repeats
// some entries as after a restart, and the third skips some as after a snapshot.
func (g *generator) appliedLogs() []*AppliedLog {
	all := g.appliedLog
	half, third := len(all)/2, len(all)/3
	restarted := slices.Concat(all[:half], all[third:])
	skipped := slices.Concat(all[:third], all[half:])
	return []*AppliedLog{
		{Node: "n1", Entries: slices.Clone(all)},
		{Node: "n2", Entries: restarted},
		{Node: "n3", Entries: skipped},
	}
}

// startClient expires the previous session of c, if any, and starts a new process with a new
// session.
func (g *generator) startClient(c *simClient) {
	if c.ref.Index > 0 {
		g.apply(c.idleAt, &locktable.Expire{Term: 1, Lives: []session.Ref{c.ref}})
	}
	g.processCount++
	*c = simClient{process: fmt.Sprint("c", g.processCount), idleAt: max(c.idleAt, g.now)}
	call := c.idleAt + g.randomDelay(time.Millisecond)
	open := &wire.Open{ID: g.nextID(), Session: wire.ID{byte(g.processCount >> 8), byte(g.processCount)}, TTL: simTTL}
	g.addFrame(c, true, call, open)
	reply := g.apply(call, &locktable.Open{ID: open.Session, TTL: simTTL})
	at := g.now + g.randomDelay(time.Millisecond)
	g.addFrame(c, false, at, &wire.Reply{ID: open.ID, Index: reply.Index, Outcome: outcomeOf(reply)})
	c.ref = session.Ref{ID: open.Session, Index: reply.Index}
	c.idleAt, c.lastKeepAlive, c.validUntil = at, call, call+int64(simValidity)
}

func (g *generator) keepAlive(c *simClient) {
	if c.idleAt-g.appliedLog[len(g.appliedLog)-1].At > int64(simTTL) {
		g.apply(c.idleAt, &locktable.Tick{Term: 1})
	}
	c.keepAliveNumber++
	sent := c.idleAt + g.randomDelay(time.Millisecond)
	g.addFrame(c, true, sent, &wire.KeepAlive{Session: wireRef(c.ref), Number: c.keepAliveNumber})
	c.lastKeepAlive, c.idleAt = sent, max(sent, g.now)+g.randomDelay(3*time.Millisecond)
	g.now = max(g.now, c.idleAt-1)
	g.addFrame(c, false, c.idleAt, &wire.KeepAliveResponse{
		Session: wireRef(c.ref), Number: c.keepAliveNumber, Result: wire.Renewed, Index: g.index,
	})
	c.validUntil = sent + int64(simValidity)
}

// crash terminates c, possibly with an acquire in flight.
func (g *generator) crash(c *simClient) {
	c.dead = true
	if c.wait != nil {
		delete(g.waitingClients,
			commandKey{kind: wire.TypeAcquire, id: c.ref.ID, index: c.ref.Index, seq: c.wait.req.Request.Seq})
	}
	c.wait = nil
	if c.hold == nil && g.rng.IntN(2) == 0 {
		c.seq++
		call := c.idleAt + g.randomDelay(time.Millisecond)
		req := g.randomAcquire(c)
		g.ops = append(g.ops, g.newOperation(c, call,
			Operation{Kind: Acquire, Keys: req.Names, Mode: modeOf(req.Mode), Limit: int(req.Limit)}))
		g.addFrame(c, true, call, req)
		if g.rng.IntN(2) == 0 {
			g.apply(call, commandOf(req))
		}
	}
	c.idleAt = max(g.now, c.lastKeepAlive+int64(simTTL)+g.randomDelay(100*time.Millisecond))
}

func (g *generator) newOperation(c *simClient, call int64, o Operation) Operation {
	o.Process, o.ID, o.Call = c.process, g.nextID(), call
	return o
}

func modeOf(m locktypes.Mode) Mode { return []Mode{"", Exclusive, Shared, Slot}[m] }

func commandOf(a *wire.Acquire) *locktable.Acquire {
	return &locktable.Acquire{
		Request: requestOf(a.Request), Names: a.Names, Mode: a.Mode, Limit: a.Limit, Wait: a.Wait, Owner: a.Owner,
		LeaseID: a.Lease, LeaseTTL: a.LeaseTTL, MinHold: a.MinHold,
	}
}

func requestOf(q wire.Request) locktable.Request {
	return locktable.Request{Session: sessionRef(q.Session), Seq: q.Seq, Acked: q.Acked, Seen: q.AckedWaits}
}

// randomAcquire returns a random acquire request.
func (g *generator) randomAcquire(c *simClient) *wire.Acquire {
	a := &wire.Acquire{
		ID:      g.nextID(),
		Request: wire.Request{Session: wireRef(c.ref), Seq: c.seq, Acked: c.seq - 1, AckedWaits: []uint64{c.seq - 1}},
		Mode:    locktypes.Exclusive,
		Wait:    []time.Duration{0, wire.Forever}[g.rng.IntN(2)],
		Owner:   c.seq,
		Names:   []string{fmt.Sprint("x", g.rng.IntN(g.keyCount))},
	}
	switch g.rng.IntN(8) {
	case 0, 1:
		a.Names, a.Mode = []string{"shared"}, locktypes.Mode(1+g.rng.IntN(2))
	case 2, 3:
		a.Names, a.Mode, a.Limit = []string{"slots"}, locktypes.Slot, 2
	case 4:
		a.Names = []string{"x0", "x1"}
	case 5:
		a.Names, a.LeaseTTL = []string{"lease"}, simTTL
		a.Lease = wire.ID{1, byte(g.lastRequestID >> 8), byte(g.lastRequestID)}
	}
	if a.LeaseTTL == 0 && a.ID%2 == 0 {
		a.MinHold = g.minHold
	}
	return a
}

func (g *generator) acquire(c *simClient) {
	c.seq++
	call := c.idleAt + g.randomDelay(time.Millisecond)
	req := g.randomAcquire(c)
	opIndex := len(g.ops)
	g.ops = append(g.ops, g.newOperation(c, call, Operation{
		Kind:  Acquire,
		Keys:  req.Names,
		Mode:  modeOf(req.Mode),
		Limit: int(req.Limit),
		Try:   req.Wait == 0,
		Lease: req.LeaseTTL > 0,
	}))
	g.addFrame(c, true, call, req)
	reply := g.apply(call, commandOf(req))
	at := g.now + g.randomDelay(time.Millisecond)
	g.addFrame(c, false, at, &wire.Reply{ID: req.ID, Index: reply.Index, Outcome: outcomeOf(reply)})
	c.idleAt = at
	switch reply.Code {
	case locktable.Granted:
		g.recordGrant(c, opIndex, at, req, reply.Token)
	case locktable.Queued:
		c.wait = &pendingWait{opIndex, req}
		g.waitingClients[commandKey{kind: wire.TypeAcquire, id: c.ref.ID, index: c.ref.Index, seq: c.seq}] = c
	case locktable.Held:
		g.ops[opIndex].Return, g.ops[opIndex].Outcome, g.ops[opIndex].Reason = at, Rejected, "not acquired"
	default:
		g.t.Fatalf("acquire: unexpected result %v", reply.Code)
	}
}

func (g *generator) release(c *simClient) {
	c.seq++
	call := c.idleAt + g.randomDelay(time.Millisecond)
	q := &wire.Release{
		ID:      g.nextID(),
		Request: wire.Request{Session: wireRef(c.ref), Seq: c.seq, Acked: c.seq - 1, AckedWaits: []uint64{c.seq - 1}},
		Name:    c.hold.keys[0],
		Token:   c.hold.token,
	}
	o := g.newOperation(c, call, Operation{Kind: Release, Keys: c.hold.keys, Token: c.hold.token})
	g.addFrame(c, true, call, q)
	reply := g.apply(call, &locktable.Release{Request: requestOf(q.Request), Name: q.Name, Token: q.Token})
	if reply.Code != locktable.OK {
		g.t.Fatalf("release: got %v, want OK", reply.Code)
	}
	at := g.now + g.randomDelay(time.Millisecond)
	g.addFrame(c, false, at, &wire.Reply{ID: q.ID, Index: reply.Index, Outcome: outcomeOf(reply)})
	// Occasionally the caller times out before the library receives the response.
	if o.Outcome, o.Return = OK, at; g.rng.IntN(50) == 0 {
		o.Outcome, o.Return = Unknown, 0
	}
	g.ops = append(g.ops, o)
	c.hold, c.idleAt = nil, at
}

// stepLease renews, hands over or releases the client's lease.
func (g *generator) stepLease(c *simClient) {
	call := c.idleAt + g.randomDelay(time.Millisecond)
	name, token, id := c.hold.keys[0], c.hold.token, c.hold.lease
	var m wire.Message
	var cmd locktable.Command
	o := g.newOperation(c, call, Operation{Kind: Renew, Keys: c.hold.keys, Token: token, Lease: true})
	requestID := g.nextID()
	switch g.rng.IntN(4) {
	case 0:
		m = &wire.RenewLease{ID: requestID, Name: name, Lease: id, Token: token, TTL: simTTL}
		cmd = &locktable.RenewLease{Name: name, ID: id, Token: token, TTL: simTTL}
	case 1:
		next := session.ID{2, byte(requestID >> 8), byte(requestID)}
		m = &wire.TakeLease{ID: requestID, Name: name, Lease: id, Token: token, NewLease: next, TTL: simTTL}
		cmd = &locktable.TakeLease{Name: name, ID: id, Token: token, NewID: next, TTL: simTTL}
		o.Kind, o.Previous = HandOver, token
		c.hold.lease = next
	default:
		m = &wire.ReleaseLease{ID: requestID, Name: name, Lease: id, Token: token}
		cmd = &locktable.ReleaseLease{Name: name, ID: id, Token: token}
		o.Kind = Release
	}
	g.addFrame(c, true, call, m)
	reply := g.apply(call, cmd)
	at := g.now + g.randomDelay(time.Millisecond)
	g.addFrame(c, false, at, &wire.Reply{ID: requestID, Index: reply.Index, Outcome: outcomeOf(reply)})
	switch o.Return, o.Outcome = at, OK; {
	case reply.Code == locktable.Gone:
		o.Outcome, o.Reason, c.hold = Rejected, "gone", nil
	case o.Kind == Release:
		c.hold = nil
	default:
		o.Token, o.ValidUntil, c.hold.token = reply.Token, call+int64(simTTL)/100*90, reply.Token
	}
	g.ops = append(g.ops, o)
	c.idleAt = at
}

func (g *generator) query(c *simClient) {
	call := c.idleAt + g.randomDelay(time.Millisecond)
	q := &wire.Get{ID: g.nextID(), Name: fmt.Sprint("x", g.rng.IntN(g.keyCount)), MaxEntries: 10}
	g.addFrame(c, true, call, q)
	g.now = max(g.now, call)
	at := g.now + g.randomDelay(time.Millisecond)
	v, found := g.table.Lock(q.Name, 10)
	lock := wire.Lock{Name: q.Name, HolderCount: uint64(v.Held), WaiterCount: uint64(v.Queue), Floor: v.Floor}
	o := g.newOperation(c, call,
		Operation{Kind: Query, Keys: []string{q.Name}, Outcome: OK, Return: at, Index: g.index})
	for _, h := range v.Holders {
		lock.Holders = append(lock.Holders, wire.Holder{Token: h.Token})
		o.Token = h.Token
	}
	g.ops = append(g.ops, o)
	g.addFrame(c, false, at, &wire.LockReply{ID: q.ID, Index: g.index, Found: found, Lock: lock})
	c.idleAt = at
}

// write increments the counter of the resource that the client's lock protects.
func (g *generator) write(c *simClient) {
	call := c.idleAt + g.randomDelay(time.Millisecond)
	key := "r/" + c.hold.keys[0]
	r := g.resources[key]
	if r == nil {
		r = &resource{}
		g.resources[key] = r
	}
	o := g.newOperation(c, call, Operation{
		Kind:     Write,
		Keys:     []string{key},
		Token:    c.hold.token,
		Previous: r.value,
		Outcome:  Rejected,
		Return:   call + g.randomDelay(time.Millisecond),
	})
	g.now = max(g.now, o.Return)
	if o.Token >= r.highestToken {
		r.highestToken, r.value, r.writeSeq = o.Token, r.value+1, r.writeSeq+1
		o.Outcome, o.WriteSeq = OK, r.writeSeq
	}
	g.ops = append(g.ops, o)
	c.idleAt = o.Return
}
