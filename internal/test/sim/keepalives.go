package sim

import (
	"slices"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/session"
)

// Keepalive batching parameters. They have the same values as in the real server.
const (
	digestInterval = 100 * time.Millisecond // minimum time between two digests
	// quorumTimeout is how long a keepalive may stay unconfirmed before clients receive NoQuorum.
	quorumTimeout = time.Second
	// maxBatches is the maximum number of sent batches that a node retains.
	maxBatches = 64
)

// keepAliveBatcher collects the keepalives of a node's clients, sends them to the leader in
// batches, and relays the leader's responses. It models the batching in internal/frontend/server,
// which depends on timers and mutexes and therefore cannot run in the simulator.
type keepAliveBatcher struct {
	unsent         []pendingKeepAlive // latest unsent keepalive of each session
	unreported     []session.Ref      // sessions whose disconnect is not yet reported
	lastFlush      time.Duration
	flushScheduled bool
	lastBatchID    uint64
	batches        map[uint64]*batch
	batchIDs       []uint64 // keys of batches, oldest first
	held           []heldBatch
	// unconfirmedSince is the arrival time of the oldest keepalive that no quorum round has
	// confirmed, or zero if all are confirmed.
	unconfirmedSince time.Duration
	lastNoQuorum     time.Duration // when NoQuorum was last sent
}

// pendingKeepAlive is a keepalive that a node has received and not yet responded to.
type pendingKeepAlive struct {
	ref      session.Ref
	number   uint64
	received time.Duration // on the node's clock
	client   *clientConn
}

// batch is a group of keepalives that was passed to the leader. It either holds the keepalives of
// local clients or, if from is set, refers to a digest from another node.
type batch struct {
	keepAlives []pendingKeepAlive
	from       *origin
	remoteID   uint64
}

// heldBatch is a group of responses that is held back until the node has applied the log entry at
// index.
type heldBatch struct {
	index     uint64
	clock     time.Duration
	responses []heldResponse
}

type heldResponse struct {
	pendingKeepAlive
	status session.Confirmation
}

// Keepalive messages between nodes. A digest carries one batch of keepalives to the leader, and a
// disconnectReport lists sessions whose client connection has closed.
type (
	digest struct {
		from       origin
		batch      uint64
		keepAlives []session.KeepAlive
	}
	digestResponse struct {
		boot      int // boot number of the node that sent the digest
		batch     uint64
		index     uint64
		clock     time.Duration
		responses []session.Response
	}
	disconnectReport struct {
		nodeIndex int
		refs      []session.Ref
	}
)

// queueKeepAlive adds a client's keepalive to the next digest. Only the keepalive with the highest
// number is kept for each session.
func (n *server) queueKeepAlive(c *clientConn, ka clientcore.KeepAlive) {
	ref := sessionRef(ka.Ref)
	n.unreported = slices.DeleteFunc(n.unreported, func(r session.Ref) bool { return r == ref })
	if n.unconfirmedSince == 0 {
		n.unconfirmedSince = n.now
	}
	k := pendingKeepAlive{ref, ka.Number, n.node.Clock(), c}
	if i := slices.IndexFunc(n.unsent, func(other pendingKeepAlive) bool { return other.ref == ref }); i < 0 {
		n.unsent = append(n.unsent, k)
	} else if n.unsent[i].number < k.number {
		n.unsent[i] = k
	}
	n.scheduleFlush()
}

// queueDisconnects queues a report that the connection of the given sessions has closed. The report
// is sent after the keepalives that arrived on that connection.
func (n *server) queueDisconnects(refs []session.Ref) {
	n.unreported = append(n.unreported, refs...)
	n.scheduleFlush()
}

// scheduleFlush sends the queued keepalives and disconnects immediately, or sets a timer if the
// previous digest was sent less than digestInterval ago.
func (n *server) scheduleFlush() {
	switch {
	case len(n.unsent)+len(n.unreported) == 0, n.flushScheduled:
	case n.now-n.lastFlush >= digestInterval:
		n.flushKeepAlives()
	default:
		n.flushScheduled = true
		n.node.After(n.lastFlush+digestInterval-n.now, "digest", func() {
			n.flushScheduled = false
			n.flushKeepAlives()
		})
	}
}

// keeperNodeID converts a node index to the node ID that session.Keeper uses, where 0 means no
// node.
func keeperNodeID(nodeIndex int) uint64 { return uint64(nodeIndex) + 1 }

// flushKeepAlives sends the queued keepalives and disconnects to the leader. They stay queued if
// the leader is unknown.
func (n *server) flushKeepAlives() {
	leader := int(n.softState.Leader.Node) - 1
	if n.core == nil && (leader < 0 || leader == n.nodeIndex) {
		return
	}
	n.lastFlush = n.now
	if len(n.unsent) > 0 {
		batchID := n.addBatch(&batch{keepAlives: n.unsent})
		keepAlives := make([]session.KeepAlive, len(n.unsent))
		for i, k := range n.unsent {
			keepAlives[i] = session.KeepAlive{
				Life:   k.ref,
				Number: k.number,
				Age:    (n.node.Clock() - k.received).Truncate(time.Millisecond),
				From:   batchID,
				Node:   keeperNodeID(n.nodeIndex),
			}
		}
		n.unsent = nil
		if n.core != nil {
			n.submitKeepAlives(keepAlives)
		} else {
			n.send(leader, digest{origin{n.nodeIndex, n.boot, 0}, batchID, keepAlives})
		}
	}
	if refs := n.unreported; len(refs) > 0 {
		n.unreported = nil
		if n.core != nil {
			n.handleDisconnectReport(disconnectReport{n.nodeIndex, refs})
		} else {
			n.send(leader, disconnectReport{n.nodeIndex, refs})
		}
	}
}

// addBatch stores b until its responses arrive and returns its ID. It evicts the oldest batch if
// there are more than maxBatches.
func (n *server) addBatch(b *batch) uint64 {
	n.lastBatchID++
	n.batches[n.lastBatchID] = b
	if n.batchIDs = append(n.batchIDs, n.lastBatchID); len(n.batchIDs) > maxBatches {
		delete(n.batches, n.batchIDs[0])
		n.batchIDs = n.batchIDs[1:]
	}
	return n.lastBatchID
}

// handleDigest processes the keepalives of another node's clients if this node is the leader.
func (n *server) handleDigest(m digest) {
	if n.core == nil {
		return // the clients will send new keepalives
	}
	batchID := n.addBatch(&batch{from: &m.from, remoteID: m.batch})
	keepAlives := slices.Clone(m.keepAlives)
	for i := range keepAlives {
		keepAlives[i].From = batchID
	}
	n.submitKeepAlives(keepAlives)
}

func (n *server) submitKeepAlives(keepAlives []session.KeepAlive) {
	n.core.KeepAlive(n.node.Clock(), keepAlives)
	for _, ka := range keepAlives {
		n.expiryMonitor.recordKeepAlive(ka, n.activeTime())
	}
	n.scheduleNextStep()
}

func (n *server) handleDisconnectReport(m disconnectReport) {
	if n.core == nil {
		return
	}
	n.hit("disconnect reported")
	n.core.Disconnected(n.node.Clock(), keeperNodeID(m.nodeIndex), m.refs)
	n.scheduleNextStep()
}

// routeKeepAliveResponses groups the responses of the local Keeper by batch and read index, and
// sends each group to the node that created the batch.
func (n *server) routeKeepAliveResponses(clock time.Duration, responses []session.Response) {
	for len(responses) > 0 {
		batchID, index := responses[0].From, responses[0].ReadIndex
		k := 1
		for k < len(responses) && responses[k].From == batchID && responses[k].ReadIndex == index {
			k++
		}
		group := slices.Clone(responses[:k])
		responses = responses[k:]
		for _, resp := range group {
			n.oracle.checkKeepAliveResponse(resp)
			if resp.Verdict == session.NotRenewed {
				n.hit("session not renewed")
			}
		}
		b := n.batches[batchID]
		if b == nil {
			continue
		}
		m := digestResponse{boot: n.boot, batch: batchID, index: index, clock: clock, responses: group}
		if b.from == nil {
			n.handleDigestResponse(m)
			continue
		}
		m.boot, m.batch = b.from.boot, b.remoteID
		n.send(b.from.nodeIndex, m)
	}
}

// handleDigestResponse processes the leader's response to a batch of local keepalives. It responds
// only to the keepalives in that batch, because the leader has not confirmed later keepalives of
// the same sessions.
func (n *server) handleDigestResponse(m digestResponse) {
	b := n.batches[m.batch]
	if b == nil || b.from != nil || m.boot != n.boot {
		return
	}
	h := heldBatch{index: m.index, clock: m.clock}
	for _, resp := range m.responses {
		i := slices.IndexFunc(b.keepAlives,
			func(k pendingKeepAlive) bool { return k.ref == resp.Life && k.number == resp.Number })
		if i >= 0 {
			h.responses = append(h.responses, heldResponse{b.keepAlives[i], resp.Verdict})
			b.keepAlives = slices.Delete(b.keepAlives, i, i+1)
		}
	}
	n.unconfirmedSince = 0
	if len(n.unsent) > 0 {
		n.unconfirmedSince = n.now
	}
	n.deliverOrHold(h)
}

// deliverOrHold delivers h once the node has applied its read index. The delay ensures that a
// client receives the earlier events of its session before the keepalive response.
func (n *server) deliverOrHold(h heldBatch) {
	if uint64(n.lastApplied.Index) < h.index {
		n.hit("response held for its read index")
		n.held = append(n.held, h)
		return
	}
	n.deliver(h)
}

func (n *server) deliver(h heldBatch) {
	// Keepalive responses count as progress, because there may be no other responses during an
	// embargo.
	n.simulation.responses += len(h.responses)
	for _, resp := range h.responses {
		resp.client.sendToClient(clientcore.KeepAliveResponse{
			Ref:         clientRef(resp.ref),
			Number:      resp.number,
			Code:        keepAliveCodes[resp.status],
			ClusterTime: h.clock,
		})
		if resp.status == session.Unknown {
			n.dropSubscribers(resp.ref.ID)
		}
	}
}

var keepAliveCodes = map[session.Confirmation]clientcore.Code{
	session.Renewed: clientcore.Done, session.NotRenewed: clientcore.Retry, session.Unknown: clientcore.SessionUnknown,
}

// deliverHeld delivers the held responses whose read index has been applied.
func (n *server) deliverHeld() {
	for len(n.held) > 0 && uint64(n.lastApplied.Index) >= n.held[0].index {
		h := n.held[0]
		n.held = n.held[1:]
		n.deliver(h)
	}
}

// monitorQuorum periodically sends NoQuorum to clients with sessions while keepalives remain
// unconfirmed for longer than quorumTimeout.
func (n *server) monitorQuorum() {
	n.node.After(quorumTimeout/4, "quorum check", func() {
		if n.unconfirmedSince > 0 && n.now-n.unconfirmedSince > quorumTimeout && n.now-n.lastNoQuorum > quorumTimeout {
			n.lastNoQuorum = n.now
			n.hit("no quorum")
			for _, c := range n.clients {
				if len(c.sessions) > 0 {
					c.sendToClient(clientcore.NoQuorum{})
				}
			}
		}
		n.monitorQuorum()
	})
}
