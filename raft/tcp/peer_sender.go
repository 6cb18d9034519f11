package tcp

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"syscall"
	"time"

	"github.com/lockd/lockd/raft"
)

const (
	// maxBatchBytes and maxBatchMessages limit one write, which bounds the delay of urgent
	// messages.
	maxBatchBytes    = 256 << 10
	maxBatchMessages = 1024
	// maxDisconnectedMessages and maxDisconnectedBytes limit the queues while there is no
	// connection. They leave enough space for the first messages of a node that is still dialing.
	maxDisconnectedMessages = 64
	maxDisconnectedBytes    = 1 << 20
	// largeEntryBytes is the minimum size of an entry that is written in place instead of being
	// copied into the batch buffer.
	largeEntryBytes = 16 << 10
	// byeTimeout is the timeout for writing frameBye.
	byeTimeout = 100 * time.Millisecond
)

// peerSender queues and sends the messages for one peer. Its run goroutine maintains the
// connection.
type peerSender struct {
	t       *Transport
	peer    raft.PeerID
	address string
	cancel  context.CancelCauseFunc
	log     *slog.Logger
	// configured reports whether the peer was passed to SetPeers. It is guarded by Transport.mu.
	configured bool
	wake       chan struct{} // signals that messages are queued
	redial     chan struct{} // interrupts the dial backoff

	// The fields below are owned by the run goroutine.
	random     *rand.Rand
	logLimiter logLimiter

	mu          sync.Mutex  // guards the fields below
	writer      *connWriter // nil while disconnected
	alternate   string      // see Transport.SuggestAddress; empty if there is none
	dialed      string      // address of the current connection; valid if writer is not nil
	urgentQueue queue
	logQueue    queue
}

// push queues messages for the peer, and writes them immediately if it can do so without blocking.
func (ps *peerSender) push(ms []raft.Message) {
	var droppedLog, droppedUrgent int
	ps.mu.Lock()
	for i := range ms {
		switch m := &ms[i]; {
		case m.From != ps.t.opts.Self:
			droppedUrgent++
		case m.Urgent():
			droppedUrgent += ps.pushUrgent(m)
		default:
			droppedLog += ps.pushLog(m)
		}
	}
	w := ps.writer
	ps.mu.Unlock()
	if droppedLog > 0 {
		ps.t.stats.droppedLog.Add(uint64(droppedLog))
	}
	if droppedUrgent > 0 {
		ps.t.stats.droppedUrgent.Add(uint64(droppedUrgent))
	}
	if w == nil || !w.tryWrite() {
		signal(ps.wake)
	}
}

func (ps *peerSender) pushUrgent(m *raft.Message) (dropped int) {
	limit := ps.t.opts.Limits.UrgentMessages
	if ps.writer == nil {
		limit = min(limit, maxDisconnectedMessages)
	}
	if ps.urgentQueue.len() >= limit {
		dropped = (ps.urgentQueue.len() + 1) / 2
		ps.urgentQueue.dropOldest(dropped)
	}
	ps.urgentQueue.push(m, messageBytes(m))
	return dropped
}

func (ps *peerSender) pushLog(m *raft.Message) (dropped int) {
	maxMessages, maxBytes := ps.t.opts.Limits.LogMessages, ps.t.opts.Limits.LogBytes
	if ps.writer == nil {
		maxMessages, maxBytes = min(maxMessages, maxDisconnectedMessages), min(maxBytes, maxDisconnectedBytes)
	}
	size := messageBytes(m)
	if ps.logQueue.len() >= maxMessages || (ps.logQueue.len() > 0 && ps.logQueue.bytes+size > maxBytes) {
		return 1
	}
	ps.logQueue.push(m, size)
	return 0
}

// nextBatch moves the next messages to write into batch, urgent messages first, and reports whether
// the queues are now empty. If limit bytes or more are queued, it moves nothing, so that a
// nonblocking writer can leave a large backlog to the run goroutine.
func (ps *peerSender) nextBatch(batch []raft.Message, limit int) (_ []raft.Message, drained bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.urgentQueue.bytes+ps.logQueue.bytes >= limit {
		return batch, false
	}
	for bytes := 0; len(batch) < maxBatchMessages && bytes < maxBatchBytes; {
		q := &ps.urgentQueue
		if q.len() == 0 {
			q = &ps.logQueue
		}
		if q.len() == 0 {
			break
		}
		m, size := q.pop()
		batch, bytes = append(batch, m), bytes+size
	}
	return batch, ps.urgentQueue.len()+ps.logQueue.len() == 0
}

// setWriter sets the writer and the address of the current connection. After a disconnect, w is
// nil. A disconnect discards the log queue, because the peer may have restarted and the leader must
// probe its log again. It also trims the urgent queue to maxDisconnectedMessages.
func (ps *peerSender) setWriter(w *connWriter, address string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.writer, ps.dialed = w, address
	if w == nil {
		ps.t.stats.droppedLog.Add(uint64(ps.logQueue.len()))
		ps.logQueue.dropOldest(ps.logQueue.len())
		if extra := ps.urgentQueue.len() - maxDisconnectedMessages; extra > 0 {
			ps.t.stats.droppedUrgent.Add(uint64(extra))
			ps.urgentQueue.dropOldest(extra)
		}
	}
}

// dialNow makes run dial without waiting for the backoff.
func (ps *peerSender) dialNow() { signal(ps.redial) }

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// run maintains a connection to the peer until ctx is done. A peer that was not passed to SetPeers
// is not dialed until there is a message to send.
func (ps *peerSender) run(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-ps.wake:
	case <-ps.redial:
	}
	failed := "" // the address of the latest dial, if that dial failed
	for backoff := time.Duration(0); ctx.Err() == nil; {
		delay := time.Duration(0)
		start := time.Now()
		address := ps.nextAddress(failed)
		pc, _, err := ps.t.dial(ctx, address, hello{kind: connMessages, to: ps.peer})
		if err == nil {
			failed, start = "", time.Now()
			ps.runConn(ctx, pc, address)
		} else {
			failed = address
			ps.reportDialError(ctx, address, err)
		}
		if err == nil && time.Since(start) > ps.t.opts.Limits.MaxBackoff {
			backoff = 0
		} else {
			backoff = min(max(2*backoff, ps.t.opts.Limits.MinBackoff), ps.t.opts.Limits.MaxBackoff)
			delay = backoff/2 + time.Duration(ps.random.Int64N(int64(backoff/2)+1))
		}
		ps.sleep(ctx, delay)
	}
}

func (ps *peerSender) sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-ps.redial:
	case <-timer.C:
	}
}

// reportDialError reports a failed dial to the log, the event callbacks and the handler.
func (ps *peerSender) reportDialError(ctx context.Context, address string, err error) {
	if ctx.Err() != nil {
		return
	}
	code := codeOK
	if rejection, ok := errors.AsType[*HandshakeError](err); ok {
		code = rejection.Code
		if ps.t.opts.Events.Refused != nil {
			ps.t.opts.Events.Refused(*rejection)
		}
	}
	if address != ps.address {
		return // a wrong suggestion says nothing about the peer
	}
	if _, ok := errors.AsType[*TLSError](err); ok {
		code = CodeTLSMismatch
	}
	if suppressed, ok := ps.logLimiter.allow(code, time.Now()); ok {
		ps.log.Log(ctx, code.logLevel(), "cannot reach peer", "error", err.Error(), "more_like_this", suppressed)
	}
	if errors.Is(err, syscall.ECONNREFUSED) {
		ps.t.sendHint(ps.peer, err, !ps.t.hasInbound(ps.peer))
	}
}

// runConn writes queued messages to pc until the connection closes or ctx is done.
func (ps *peerSender) runConn(ctx context.Context, pc *peerConn, address string) {
	stop := context.AfterFunc(ctx, func() {
		if cause := context.Cause(ctx); errors.Is(cause, errRemoved) {
			_ = pc.send(controlFrame(frameBye), byeTimeout)
		}
		pc.closeWithError(context.Cause(ctx))
	})
	defer stop()
	if address == ps.address {
		ps.log.Info("connected to peer")
	} else {
		ps.log.Info("connected to peer at another address", "found_at", address)
	}
	ps.logLimiter = logLimiter{}
	w := newConnWriter(ps, pc)
	ps.setWriter(w, address)
	readerDone := make(chan struct{})
	go func() {
		defer close(readerDone)
		pc.closeWithError(ps.readControlFrames(pc))
	}()
	pc.closeWithError(w.run(readerDone))
	<-readerDone
	ps.setWriter(nil, "")
	cause := pc.closeCause()
	if ctx.Err() != nil {
		return
	}
	ps.log.Info("lost connection to peer", "cause", cause.Error())
	if !errors.Is(cause, errDeliberate) && !errors.Is(cause, errFrame) {
		ps.t.sendHint(ps.peer, cause, false)
	}
}

// readControlFrames handles control frames from the accepting side. Because it is always reading,
// it detects a closed connection immediately.
func (ps *peerSender) readControlFrames(pc *peerConn) error {
	const bufSize = 64
	r := newFrameReader(pc, bufSize, bufSize)
	for {
		f, err := r.next()
		if err != nil {
			return err
		}
		switch f.kind {
		case framePing:
			if err := pc.send(controlFrame(framePong), ps.t.opts.Limits.Write); err != nil {
				return err
			}
		case frameBye:
			return errBye
		default:
			ps.log.Error("unexpected frame on outbound connection", "frame_type", int(f.kind))
			return errFrame
		}
	}
}

// queue is a FIFO queue of messages.
type queue struct {
	items []queueItem
	head  int
	bytes int
}

type queueItem struct {
	m    raft.Message
	size int
}

func (q *queue) len() int { return len(q.items) - q.head }

func (q *queue) push(m *raft.Message, size int) {
	if len(q.items) == cap(q.items) && q.head > len(q.items)/2 {
		n := copy(q.items, q.items[q.head:])
		clear(q.items[n:])
		q.items, q.head = q.items[:n], 0
	}
	q.items = append(q.items, queueItem{*m, size})
	q.bytes += size
}

func (q *queue) pop() (raft.Message, int) {
	item := q.items[q.head]
	q.items[q.head] = queueItem{}
	q.bytes -= item.size
	q.head++
	if q.head == len(q.items) {
		q.items, q.head = q.items[:0], 0
	}
	return item.m, item.size
}

func (q *queue) dropOldest(n int) {
	for range n {
		q.pop()
	}
}
