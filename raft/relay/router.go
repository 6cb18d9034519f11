package relay

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lockd/lockd/raft"
)

// Options configures a Router. Self is required.
type Options struct {
	Self raft.PeerID
	// Seed seeds the random assignment of members to groups.
	Seed uint64
	// Fewest is the minimum cluster size, including this node, at which relays are used. The
	// default is 7.
	Fewest int
	// Group is the maximum size of a group, including its relay. The default is 16.
	Group int
	// Heartbeat is the leader's heartbeat interval. The default is 60 ms, as in raft.Options.
	Heartbeat time.Duration
	// Hold is how long a relay collects replies before it sends them to the leader. The default is
	// 1 ms.
	Hold time.Duration
	// Direct, if not nil, reports whether a member must always be reached directly. It must not
	// block.
	Direct func(raft.PeerID) bool
}

// regroupInterval is the lifetime of a group. Regrouping has a cost: after a route changes, an
// Append may overtake its predecessor and must then be resent.
const regroupInterval = time.Second

// maxLeaders limits the number of leaders, current or stale, for which a Router keeps state.
const maxLeaders = 4

// Router chooses the route of each message. It has no clock and performs no I/O. The caller passes
// the current time and sends the messages that the Router returns. A Router is not safe for
// concurrent use.
type Router struct {
	opt     Options
	random  *rand.Rand
	members []*member // all members except this node, sorted by ID
	// regroupAt is the time at which to form new groups. It is zero until the first message after
	// SetPeers.
	regroupAt    time.Duration
	returnRoutes []route      // routes of the last messages from leaders, used for replies
	replyBatches []replyBatch // replies that this node is collecting as a relay
	stats        Stats
}

// member is the leader's routing state for one member.
type member struct {
	id            raft.PeerID
	relay         raft.PeerID   // zero if the member is reached directly
	sentAt        time.Duration // send time of the oldest message that is awaiting a reply
	awaitingReply bool          // a message is awaiting a reply
	bypassed      bool          // a reply is overdue; send directly until the next regrouping
}

// route is the relay via which a leader reaches this node.
type route struct{ leader, relay raft.PeerID }

// replyBatch is a batch of replies that a relay is collecting for one leader.
type replyBatch struct {
	to        raft.PeerID
	startedAt time.Duration
	raft.Relayed
}

// Stats holds counters of the messages that this node has sent.
type Stats struct {
	Relayed uint64 // messages sent via a relay
	// Missed counts the messages that bypassed their relay because a reply was overdue.
	Missed uint64
}

// NewRouter returns a Router with no members.
func NewRouter(o Options) *Router {
	o.Fewest = cmp.Or(o.Fewest, 7) // minimum cluster size for relaying
	o.Group = cmp.Or(o.Group, 16)  // maximum group size
	o.Heartbeat = cmp.Or(o.Heartbeat, 60*time.Millisecond)
	o.Hold = cmp.Or(o.Hold, time.Millisecond) // time for which a relay collects replies
	return &Router{opt: o, random: rand.New(rand.NewPCG(o.Seed, uint64(o.Self.Node)))}
}

// SetPeers sets the members of the cluster. All of them are reached directly until there has been
// time to detect which ones are responsive. This matters because a node also calls SetPeers when it
// campaigns, at which point the old leader may be down.
func (r *Router) SetPeers(peers []raft.Peer) {
	r.members, r.regroupAt = nil, 0
	for _, p := range peers {
		if p.ID != r.opt.Self {
			r.members = append(r.members, &member{id: p.ID})
		}
	}
	slices.SortFunc(r.members, func(a, b *member) int { return a.id.Compare(b.id) })
}

func (r *Router) member(id raft.PeerID) *member {
	i, ok := slices.BinarySearchFunc(r.members, id, func(m *member, id raft.PeerID) int { return m.id.Compare(id) })
	if !ok {
		return nil
	}
	return r.members[i]
}

// Relay returns the relay for messages to id, or zero if they are sent directly.
func (r *Router) Relay(id raft.PeerID) raft.PeerID {
	if m := r.member(id); m != nil && !m.bypassed {
		return m.relay
	}
	return raft.PeerID{}
}

// Stats returns the message counters.
func (r *Router) Stats() Stats { return r.stats }

// Send routes ms and returns the messages to pass to the network.
func (r *Router) Send(now time.Duration, ms []raft.Message) []raft.Message {
	if r.isPassthrough() {
		return ms
	}
	var out []raft.Message
	for _, m := range ms {
		if relay := r.selectRelay(now, m); relay.IsZero() {
			out = append(out, m)
		} else {
			// A message that is addressed to the relay itself is bundled too, so that its entries
			// are transmitted only once.
			out = r.addToBundle(out, relay, m, m.Checksum())
		}
	}
	for i := range out {
		if b, ok := out[i].Body.(raft.Relayed); ok {
			// Relaying a single message saves nothing, so send it directly.
			if len(b.Messages) == 1 && isRequest(b.Messages[0]) {
				out[i] = b.Messages[0]
				continue
			}
			r.stats.Relayed += uint64(len(b.Messages))
		}
	}
	return out
}

// isPassthrough reports whether the cluster is too small for relays and no leader is using a relay
// to reach this node.
func (r *Router) isPassthrough() bool {
	return len(r.members)+1 < r.opt.Fewest && len(r.returnRoutes) == 0
}

func isRelayed(m raft.Message) bool {
	_, ok := m.Body.(raft.Relayed)
	return ok
}

// selectRelay returns the relay for m, or zero if m is sent directly.
func (r *Router) selectRelay(now time.Duration, m raft.Message) raft.PeerID {
	switch b := m.Body.(type) {
	case raft.AppendReply, raft.HeartbeatReply:
		if i := r.routeIndex(m.To); i >= 0 {
			return r.returnRoutes[i].relay
		}
	case raft.Heartbeat:
		return r.relayForRequest(now, m.To, b.Round != 0)
	case raft.Append:
		return r.relayForRequest(now, m.To, true)
	}
	return raft.PeerID{}
}

// relayForRequest returns the relay for a message from this node as the leader.
func (r *Router) relayForRequest(now time.Duration, to raft.PeerID, expectsReply bool) raft.PeerID {
	p := r.member(to)
	if p == nil || len(r.members)+1 < r.opt.Fewest { // unknown member, or too few members for relaying
		return raft.PeerID{}
	}
	if r.regroupAt == 0 {
		r.regroupAt = now + 3*r.opt.Heartbeat
	}
	if now >= r.regroupAt {
		r.regroup(now)
	}
	if r.isOverdue(p, now) && !p.bypassed {
		p.bypassed = true
		if p.relay == p.id { // the group needs a new relay
			r.regroup(now)
		}
	}
	if expectsReply && !p.awaitingReply {
		p.awaitingReply, p.sentAt = true, now
	}
	if p.bypassed {
		r.stats.Missed++
		return raft.PeerID{}
	}
	return p.relay
}

// isOverdue reports whether a message to p has gone without a reply for more than 1.5 heartbeat
// intervals. The limit is short enough to bypass a failed relay before a voter suspects the leader.
func (r *Router) isOverdue(p *member, now time.Duration) bool {
	return p.awaitingReply && now > p.sentAt+3*r.opt.Heartbeat/2
}

// regroup divides the responsive members into random groups and selects a relay for each.
func (r *Router) regroup(now time.Duration) {
	r.regroupAt = now + regroupInterval
	var candidates []*member
	for _, p := range r.members {
		p.relay = raft.PeerID{}
		p.bypassed = r.isOverdue(p, now)
		if !p.bypassed && (r.opt.Direct == nil || !r.opt.Direct(p.id)) {
			candidates = append(candidates, p)
		}
	}
	r.random.Shuffle(len(candidates), func(i, j int) { candidates[i], candidates[j] = candidates[j], candidates[i] })
	groups := (len(candidates) + r.opt.Group - 1) / r.opt.Group
	for i, p := range candidates { // the first member of each group is its relay
		if first := i % groups; first+groups < len(candidates) { // a group of one needs no relay
			p.relay = candidates[first].id
		}
	}
}

// addToBundle adds m to a compatible bundle for relay in out, or appends a new bundle.
func (r *Router) addToBundle(out []raft.Message, relay raft.PeerID, m raft.Message, checksum uint32) []raft.Message {
	for i := range out {
		if b, ok := out[i].Body.(raft.Relayed); ok && out[i].To == relay &&
			canBundle(b.Messages[len(b.Messages)-1], m) {
			b.Messages, b.Sums = append(b.Messages, m), append(b.Sums, checksum)
			out[i].Body = b
			return out
		}
	}
	return append(out, r.newBundle(relay, m, checksum))
}

// newBundle wraps a single message and its sender's checksum for delivery to another node.
func (r *Router) newBundle(to raft.PeerID, m raft.Message, checksum uint32) raft.Message {
	return raft.Message{
		From: r.opt.Self,
		To:   to,
		Body: raft.Relayed{Messages: []raft.Message{m}, Sums: []uint32{checksum}},
	}
}

// canBundle reports whether m may share a bundle with last. Urgent messages must not wait behind
// entries. Appends must share the same entries, or the bundle's size would be unbounded.
func canBundle(last, m raft.Message) bool {
	if a, ok := m.Body.(raft.Append); ok {
		prev, isAppend := last.Body.(raft.Append)
		return isAppend && a.SameEntries(prev)
	}
	return last.Urgent() == m.Urgent()
}

// Receive handles messages from the network. It returns the messages for this node and the messages
// to forward.
func (r *Router) Receive(now time.Duration, ms []raft.Message) (local, forward []raft.Message) {
	if r.isPassthrough() && !slices.ContainsFunc(ms, isRelayed) {
		return ms, nil
	}
	for _, m := range ms {
		relayed, ok := m.Body.(raft.Relayed)
		if !ok {
			r.observe(m, raft.PeerID{})
			local = append(local, m)
			continue
		}
		for i, inner := range relayed.Messages[:min(len(relayed.Messages), len(relayed.Sums))] {
			checksum := relayed.Sums[i]
			switch {
			case inner.Checksum() != checksum: // corrupted in transit; drop it
			case inner.To == r.opt.Self && (isRequest(inner) || isReply(inner)):
				r.observe(inner, m.From)
				local = append(local, inner)
			case inner.From != m.From: // already forwarded once; drop it to prevent loops
			case isRequest(inner):
				forward = append(forward, r.newBundle(inner.To, inner, checksum))
			case isReply(inner):
				r.collectReply(now, inner, checksum)
			}
		}
	}
	return local, forward
}

// isRequest reports whether m is a leader's message that can be relayed.
func isRequest(m raft.Message) bool {
	switch m.Body.(type) {
	case raft.Append, raft.Heartbeat:
		return true
	}
	return false
}

// isReply reports whether m is a follower's reply that can be relayed.
func isReply(m raft.Message) bool {
	switch m.Body.(type) {
	case raft.AppendReply, raft.HeartbeatReply:
		return true
	}
	return false
}

// observe updates the routing state for a message to this node. Only a reply proves that its sender
// is reachable, because a member that receives nothing can still send read requests.
func (r *Router) observe(m raft.Message, relay raft.PeerID) {
	if h, ok := m.Body.(raft.Heartbeat); ok && h.Round == 0 {
		return // a commit notification often bypasses the relay, and has no reply
	}
	if isRequest(m) {
		r.recordReturnRoute(m.From, relay)
	} else if p := r.member(m.From); p != nil && isReply(m) {
		p.awaitingReply = false
	}
}

func (r *Router) routeIndex(leader raft.PeerID) int {
	return slices.IndexFunc(r.returnRoutes, func(rt route) bool { return rt.leader == leader })
}

// recordReturnRoute records the route of a leader's latest message, so that replies take the same
// route. If there are too many routes, it evicts the oldest.
func (r *Router) recordReturnRoute(leader, relay raft.PeerID) {
	if i := r.routeIndex(leader); i >= 0 {
		r.returnRoutes = slices.Delete(r.returnRoutes, i, i+1)
	}
	if !relay.IsZero() && relay != leader {
		r.returnRoutes = append(r.returnRoutes, route{leader, relay})
	}
	if len(r.returnRoutes) > maxLeaders {
		r.returnRoutes = r.returnRoutes[1:]
	}
}

func (r *Router) collectReply(now time.Duration, m raft.Message, checksum uint32) {
	for i := range r.replyBatches {
		if b := &r.replyBatches[i]; b.to == m.To {
			b.Messages, b.Sums = append(b.Messages, m), append(b.Sums, checksum)
			return
		}
	}
	if len(r.replyBatches) < maxLeaders {
		r.replyBatches = append(r.replyBatches,
			replyBatch{m.To, now, raft.Relayed{Messages: []raft.Message{m}, Sums: []uint32{checksum}}})
	}
}

// Wake returns the reply batches whose collection time, Options.Hold, has elapsed. The caller
// passes them to the network.
func (r *Router) Wake(now time.Duration) (out []raft.Message) {
	rest := r.replyBatches[:0]
	for _, batch := range r.replyBatches {
		if now < batch.startedAt+r.opt.Hold {
			rest = append(rest, batch)
			continue
		}
		for i, m := range batch.Messages {
			out = r.addToBundle(out, batch.to, m, batch.Sums[i])
		}
	}
	clear(r.replyBatches[len(rest):])
	r.replyBatches = rest
	return out
}

// Deadline returns the time at which Wake must be called next. If no replies are being collected,
// ok is false.
func (r *Router) Deadline() (deadline time.Duration, ok bool) {
	if len(r.replyBatches) == 0 {
		return 0, false
	}
	return r.replyBatches[0].startedAt + r.opt.Hold, true
}
