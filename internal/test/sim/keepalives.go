package sim

import (
	"slices"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/session"
)

// Keepalive batching parameters. They have the same values as in the real server. A digest is a
// message that carries one batch of keepalives from a node to the leader.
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
	unsentKeepAlives      []pendingKeepAlive // latest unsent keepalive of each session
	unreportedDisconnects []session.Ref      // sessions whose disconnect is not yet reported
	lastFlush             time.Duration
	flushScheduled        bool
	lastBatchID           uint64
	batches               map[uint64]*batch
	batchIDs              []uint64 // keys of batches, oldest first
	heldBatches           []heldBatch
	// unconfirmedSince is the arrival time of the oldest keepalive that no quorum round has
	// confirmed, or zero if all are confirmed.
	unconfirmedSince time.Duration
	lastNoQuorum     time.Duration // when NoQuorum was last sent
}

// pendingKeepAlive is a keepalive that a node has received and not yet responded to.
type pendingKeepAlive struct {
	ref        session.Ref
	number     uint64
	receivedAt time.Duration // on the node's clock
	client     *clientConn
}

// batch is a group of keepalives that was passed to the leader. It either holds the keepalives of
// local clients or, if from is set, refers to a digest from another node.
type batch struct {
	keepAlives []pendingKeepAlive
	from       *origin
	remoteID   uint64
}

// heldBatch is a group of keepalive responses that is delayed until the node has applied the log
// entry at index.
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
func (srv *server) queueKeepAlive(c *clientConn, ka clientcore.KeepAlive) {
	ref := sessionRef(ka.Ref)
	srv.unreportedDisconnects = slices.DeleteFunc(srv.unreportedDisconnects,
		func(r session.Ref) bool { return r == ref })
	if srv.unconfirmedSince == 0 {
		srv.unconfirmedSince = srv.now
	}
	k := pendingKeepAlive{ref, ka.Number, srv.node.Clock(), c}
	if i := slices.IndexFunc(srv.unsentKeepAlives,
		func(other pendingKeepAlive) bool { return other.ref == ref }); i < 0 {
		srv.unsentKeepAlives = append(srv.unsentKeepAlives, k)
	} else if srv.unsentKeepAlives[i].number < k.number {
		srv.unsentKeepAlives[i] = k
	}
	if ka.Urgent {
		srv.countEvent("urgent keepalive")
		srv.flushKeepAlives()
	}
	srv.scheduleFlush()
}

// queueDisconnects queues a report that the connection of the given sessions has closed. The report
// is sent after the keepalives that arrived on that connection.
func (srv *server) queueDisconnects(refs []session.Ref) {
	srv.unreportedDisconnects = append(srv.unreportedDisconnects, refs...)
	srv.scheduleFlush()
}

// scheduleFlush sends the queued keepalives and disconnects immediately, or sets a timer if the
// previous digest was sent less than digestInterval ago.
func (srv *server) scheduleFlush() {
	switch {
	case len(srv.unsentKeepAlives)+len(srv.unreportedDisconnects) == 0, srv.flushScheduled:
	case srv.now-srv.lastFlush >= digestInterval:
		srv.flushKeepAlives()
	default:
		srv.flushScheduled = true
		srv.node.After(srv.lastFlush+digestInterval-srv.now, "digest", func() {
			srv.flushScheduled = false
			srv.flushKeepAlives()
		})
	}
}

// keeperNodeID converts a node index to the node ID that session.Keeper uses, where 0 means no
// node.
func keeperNodeID(nodeIndex int) uint64 { return uint64(nodeIndex) + 1 }

// flushKeepAlives sends the queued keepalives and disconnects to the leader. They stay queued if
// the leader is unknown.
func (srv *server) flushKeepAlives() {
	leader := int(srv.softState.Leader.Node) - 1
	if srv.core == nil && (leader < 0 || leader == srv.nodeIndex) {
		return
	}
	srv.lastFlush = srv.now
	if len(srv.unsentKeepAlives) > 0 {
		batchID := srv.addBatch(&batch{keepAlives: srv.unsentKeepAlives})
		keepAlives := make([]session.KeepAlive, len(srv.unsentKeepAlives))
		for i, k := range srv.unsentKeepAlives {
			keepAlives[i] = session.KeepAlive{
				Life:   k.ref,
				Number: k.number,
				Age:    (srv.node.Clock() - k.receivedAt).Truncate(time.Millisecond),
				From:   batchID,
				Node:   keeperNodeID(srv.nodeIndex),
			}
		}
		srv.unsentKeepAlives = nil
		if srv.core != nil {
			srv.submitKeepAlives(keepAlives)
		} else {
			srv.send(leader, digest{origin{srv.nodeIndex, srv.boot, 0}, batchID, keepAlives})
		}
	}
	if refs := srv.unreportedDisconnects; len(refs) > 0 {
		srv.unreportedDisconnects = nil
		if srv.core != nil {
			srv.handleDisconnectReport(disconnectReport{srv.nodeIndex, refs})
		} else {
			srv.send(leader, disconnectReport{srv.nodeIndex, refs})
		}
	}
}

// addBatch stores b until its responses arrive and returns its ID. It evicts the oldest batch if
// there are more than maxBatches.
func (srv *server) addBatch(b *batch) uint64 {
	srv.lastBatchID++
	srv.batches[srv.lastBatchID] = b
	srv.batchIDs = append(srv.batchIDs, srv.lastBatchID)
	if len(srv.batchIDs) > maxBatches {
		delete(srv.batches, srv.batchIDs[0])
		srv.batchIDs = srv.batchIDs[1:]
	}
	return srv.lastBatchID
}

// handleDigest processes the keepalives of another node's clients if this node is the leader.
func (srv *server) handleDigest(m digest) {
	if srv.core == nil {
		return // the clients will send new keepalives
	}
	batchID := srv.addBatch(&batch{from: &m.from, remoteID: m.batch})
	keepAlives := slices.Clone(m.keepAlives)
	for i := range keepAlives {
		keepAlives[i].From = batchID
	}
	srv.submitKeepAlives(keepAlives)
}

func (srv *server) submitKeepAlives(keepAlives []session.KeepAlive) {
	srv.core.KeepAlive(srv.node.Clock(), keepAlives)
	for _, ka := range keepAlives {
		srv.expiryMonitor.recordKeepAlive(ka, srv.activeTime())
	}
	srv.scheduleNextStep()
}

func (srv *server) handleDisconnectReport(m disconnectReport) {
	if srv.core == nil {
		return
	}
	srv.countEvent("disconnect reported")
	srv.core.Disconnected(srv.node.Clock(), keeperNodeID(m.nodeIndex), m.refs)
	srv.scheduleNextStep()
}

// routeKeepAliveResponses groups the responses of the local Keeper by batch and read index, and
// sends each group to the node that created the batch.
func (srv *server) routeKeepAliveResponses(clock time.Duration, responses []session.Response) {
	for len(responses) > 0 {
		batchID, index := responses[0].From, responses[0].ReadIndex
		k := 1
		for k < len(responses) && responses[k].From == batchID && responses[k].ReadIndex == index {
			k++
		}
		group := slices.Clone(responses[:k])
		responses = responses[k:]
		for _, resp := range group {
			srv.oracle.checkKeepAliveResponse(resp)
			if resp.Verdict == session.NotRenewed {
				srv.countEvent("session not renewed")
			}
		}
		b := srv.batches[batchID]
		if b == nil {
			continue
		}
		m := digestResponse{boot: srv.boot, batch: batchID, index: index, clock: clock, responses: group}
		if b.from == nil {
			srv.handleDigestResponse(m)
			continue
		}
		m.boot, m.batch = b.from.boot, b.remoteID
		srv.send(b.from.nodeIndex, m)
	}
}

// handleDigestResponse processes the leader's response to a batch of local keepalives. It responds
// only to the keepalives in that batch, because the leader has not confirmed later keepalives of
// the same sessions.
func (srv *server) handleDigestResponse(m digestResponse) {
	b := srv.batches[m.batch]
	if b == nil || b.from != nil || m.boot != srv.boot {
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
	srv.unconfirmedSince = 0
	if len(srv.unsentKeepAlives) > 0 {
		srv.unconfirmedSince = srv.now
	}
	srv.deliverOrHold(h)
}

// deliverOrHold delivers h once the node has applied its read index. The delay ensures that a
// client receives the earlier events of its session before the keepalive response.
func (srv *server) deliverOrHold(h heldBatch) {
	if uint64(srv.lastApplied.Index) < h.index {
		srv.countEvent("response held for its read index")
		srv.heldBatches = append(srv.heldBatches, h)
		return
	}
	srv.deliver(h)
}

func (srv *server) deliver(h heldBatch) {
	// Keepalive responses count as progress, because they may be the only responses while a
	// restored cluster grants no locks.
	srv.responses += len(h.responses)
	for _, resp := range h.responses {
		resp.client.sendToClient(clientcore.KeepAliveResponse{
			Ref:         clientRef(resp.ref),
			Number:      resp.number,
			Code:        keepAliveCodes[resp.status],
			ClusterTime: h.clock,
			MayPostpone: true, // the real server permits this only under load
		})
		if resp.status == session.Unknown {
			srv.dropSubscribers(resp.ref.ID)
		}
	}
}

var keepAliveCodes = map[session.Confirmation]clientcore.Code{
	session.Renewed: clientcore.Done, session.NotRenewed: clientcore.Retry, session.Unknown: clientcore.SessionUnknown,
}

// deliverHeld delivers the held responses whose read index has been applied.
func (srv *server) deliverHeld() {
	for len(srv.heldBatches) > 0 && uint64(srv.lastApplied.Index) >= srv.heldBatches[0].index {
		h := srv.heldBatches[0]
		srv.heldBatches = srv.heldBatches[1:]
		srv.deliver(h)
	}
}

// monitorQuorum periodically sends NoQuorum to clients with sessions while keepalives remain
// unconfirmed for longer than quorumTimeout.
func (srv *server) monitorQuorum() {
	srv.node.After(quorumTimeout/4, "quorum check", func() {
		if srv.unconfirmedSince > 0 && srv.now-srv.unconfirmedSince > quorumTimeout &&
			srv.now-srv.lastNoQuorum > quorumTimeout {
			srv.lastNoQuorum = srv.now
			srv.countEvent("no quorum")
			for _, c := range srv.clients {
				if len(c.sessions) > 0 {
					c.sendToClient(clientcore.NoQuorum{})
				}
			}
		}
		srv.monitorQuorum()
	})
}
