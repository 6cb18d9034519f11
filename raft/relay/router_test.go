package relay_test

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/relay"
)

func peerID(n int) raft.PeerID {
	return raft.PeerID{Node: raft.NodeID(n), Incarnation: uint64(100 + n)}
}

func peers(n int) (all []raft.Peer) {
	for i := range n {
		all = append(all, raft.Peer{ID: peerID(i + 1)})
	}
	return all
}

// newRouters returns the routers of a cluster of n nodes. The first is the leader and forms its
// groups at time 0.
func newRouters(n int, o relay.Options) []*relay.Router {
	all := make([]*relay.Router, n)
	for i := range all {
		o.Self, o.Seed = peerID(i+1), o.Seed+1
		all[i] = relay.NewRouter(o)
		all[i].SetPeers(peers(n))
	}
	all[0].Send(-time.Second, heartbeats(n, 0))
	return all
}

// heartbeats returns heartbeats from node 1 to the nodes 2 to n.
func heartbeats(n int, round uint64) (ms []raft.Message) {
	for i := 2; i <= n; i++ {
		ms = append(ms, raft.Message{From: peerID(1), To: peerID(i), Term: 3, Body: raft.Heartbeat{Round: round}})
	}
	return ms
}

// network delivers messages between routers. It drops messages to and from nodes that are down.
type network struct {
	routers        []*relay.Router
	down           map[int]bool
	now            time.Duration
	numTransmitted int
	delivered      []raft.Message
	autoReply      bool // reply to every heartbeat
}

func (net *network) send(ms []raft.Message) {
	for len(ms) > 0 {
		m := ms[0]
		ms = ms[1:]
		net.numTransmitted++
		if net.down[int(m.To.Node)] || net.down[int(m.From.Node)] {
			continue
		}
		r := net.routers[m.To.Node-1]
		local, forward := r.Receive(net.now, []raft.Message{m})
		ms = append(ms, forward...)
		net.delivered = append(net.delivered, local...)
		for _, m := range local {
			if b, ok := m.Body.(raft.Heartbeat); ok && net.autoReply {
				reply := raft.Message{From: m.To, To: m.From, Term: m.Term, Body: raft.HeartbeatReply{Round: b.Round}}
				ms = append(ms, r.Send(net.now, []raft.Message{reply})...)
			}
		}
		if len(ms) == 0 {
			net.now += time.Millisecond
			for _, r := range net.routers {
				ms = append(ms, r.Wake(net.now)...)
			}
		}
	}
}

func sorted(ms []raft.Message) []raft.Message {
	slices.SortFunc(ms, func(a, b raft.Message) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	return ms
}

// TestEveryMessageArrivesUnchanged checks that each message arrives exactly once, with its original
// sender, for any cluster size.
func TestEveryMessageArrivesUnchanged(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(2, 40).Draw(t, "nodes")
		net := &network{routers: newRouters(n, relay.Options{
			Fewest: rapid.IntRange(1, 8).Draw(t, "fewest"),
			Group:  rapid.IntRange(1, 10).Draw(t, "group"),
			Seed:   rapid.Uint64().Draw(t, "seed"),
		})}
		entries := []raft.Entry{raft.NewEntry(raft.Position{Index: 1, Term: 1}, raft.KindNoop, nil)}
		for range rapid.IntRange(1, 5).Draw(t, "rounds") {
			net.now += time.Duration(rapid.Int64Range(0, int64(2*time.Second)).Draw(t, "pause"))
			net.delivered = nil
			var sent []raft.Message
			for to := 2; to <= n; to++ {
				m := raft.Message{From: peerID(1), To: peerID(to), Term: 3, Body: raft.Heartbeat{Round: uint64(to)}}
				if rapid.Bool().Draw(t, "append") {
					m.Body = raft.Append{Session: raft.Index(to), Entries: entries}
				}
				sent = append(sent, m)
			}
			net.send(net.routers[0].Send(net.now, sent))
			var replies []raft.Message
			for _, m := range sent {
				reply := raft.Message{
					From: m.To,
					To:   m.From,
					Term: 3,
					Body: raft.AppendReply{OK: true, Match: raft.Index(m.To.Node)},
				}
				replies = append(replies, reply)
				net.send(net.routers[m.To.Node-1].Send(net.now, []raft.Message{reply}))
			}
			if want := sorted(append(sent, replies...)); !reflect.DeepEqual(sorted(net.delivered), want) {
				t.Fatalf("delivered messages:\ngot  %v\nwant %v", net.delivered, want)
			}
		}
	})
}

// TestLeaderFanOut checks that the leader sends one message per group with relays, and one per
// member without them.
func TestLeaderFanOut(t *testing.T) {
	for _, c := range []struct{ members, minSize, want int }{{33, 0, 2}, {7, 0, 1}, {6, 0, 5}, {33, 34, 32}} {
		r := newRouters(c.members, relay.Options{Fewest: c.minSize})[0]
		recipients := map[raft.PeerID]bool{}
		for _, m := range r.Send(0, heartbeats(c.members, 1)) {
			recipients[m.To] = true
		}
		if len(recipients) != c.want {
			t.Errorf("%d members: leader sent to %d of them, want %d", c.members, len(recipients), c.want)
		}
	}
}

// TestElectionsAndReadsAreNotRelayed checks that elections and reads never depend on a third node.
func TestElectionsAndReadsAreNotRelayed(t *testing.T) {
	leader := newRouters(9, relay.Options{})[0]
	leader.Send(0, heartbeats(9, 1))
	for _, body := range []raft.Body{
		raft.Vote{}, raft.VoteReply{}, raft.TimeoutNow{}, raft.ReadIndex{}, raft.ReadIndexReply{},
	} {
		for i := 2; i <= 9; i++ {
			m := raft.Message{From: peerID(1), To: peerID(i), Term: 1, Body: body}
			if out := leader.Send(0, []raft.Message{m}); !reflect.DeepEqual(out, []raft.Message{m}) {
				t.Errorf("%T was sent as %v, want it unchanged", body, out)
			}
		}
	}
	// A relay also drops such messages if it receives them in a bundle.
	vote := raft.Message{From: peerID(2), To: peerID(3), Term: 1, Body: raft.Vote{}}
	local, forward := leader.Receive(0, []raft.Message{{From: peerID(2), To: peerID(1), Body: raft.NewRelayed(vote)}})
	if len(local)+len(forward) > 0 {
		t.Errorf("relayed vote: delivered %v and forwarded %v, want neither", local, forward)
	}
}

// TestDirectMembersAreNotRelayed checks that the members selected by Options.Direct neither use a
// relay nor act as one.
func TestDirectMembersAreNotRelayed(t *testing.T) {
	direct := func(id raft.PeerID) bool { return id.Node <= 3 }
	leader := newRouters(33, relay.Options{Direct: direct})[0]
	leader.Send(0, heartbeats(33, 1))
	for i := 2; i <= 33; i++ {
		if relayID := leader.Relay(peerID(i)); relayID.IsZero() != (i <= 3) || direct(relayID) && i > 3 {
			t.Errorf("node %d has relay %v, want only nodes above 3 to use or be a relay", i, relayID)
		}
	}
}

// TestFailedRelayIsBypassed checks that the group of a failed relay receives heartbeats again and
// no longer uses that relay.
func TestFailedRelayIsBypassed(t *testing.T) {
	const n = 9
	interval := 60 * time.Millisecond
	net := &network{routers: newRouters(n, relay.Options{Heartbeat: interval}), down: map[int]bool{}, autoReply: true}
	leader := net.routers[0]
	net.send(leader.Send(net.now, heartbeats(n, 1)))
	failedRelay := leader.Relay(peerID(2))
	net.down[int(failedRelay.Node)] = true
	countReceived := func(round uint64) (count int) {
		for _, m := range net.delivered {
			if m.Body == raft.Body(raft.Heartbeat{Round: round}) {
				count++
			}
		}
		return count
	}
	for round := uint64(2); round <= 40; round++ {
		net.now += interval
		net.send(leader.Send(net.now, heartbeats(n, round)))
		switch got := countReceived(round); {
		case round == 2 && got == n-1:
			t.Fatal("all members received the heartbeat although the relay is down")
		case round >= 6 && got != n-2:
			t.Errorf("%d members received round %d, want %d", got, round, n-2)
		}
		if relayID := leader.Relay(peerID(2)); round >= 6 && relayID == failedRelay && failedRelay != peerID(2) {
			t.Errorf("round %d still uses the failed relay", round)
		}
	}
	if leader.Stats().Missed == 0 {
		t.Error("Stats().Missed = 0, want it to count the direct messages")
	}
}

// TestCorruptMessagesAreDropped checks that a message that was modified on a relay is not
// delivered.
func TestCorruptMessagesAreDropped(t *testing.T) {
	r := newRouters(9, relay.Options{})[0]
	for body, modified := range map[raft.Body]raft.Body{
		raft.AppendReply{OK: true, Match: 7}: raft.AppendReply{OK: true, Match: 71},
		raft.HeartbeatReply{Round: 7}:        raft.HeartbeatReply{Round: 71},
		raft.HeartbeatReply{Round: 8}:        raft.HeartbeatReply{Round: 8, WantsCommit: true},
	} {
		b := raft.NewRelayed(raft.Message{From: peerID(2), To: peerID(1), Term: 1, Body: body})
		for _, corrupt := range []bool{false, true} {
			if corrupt {
				b.Messages[0].Body = modified
			}
			local, _ := r.Receive(0, []raft.Message{{From: peerID(3), To: peerID(1), Body: b}})
			if (len(local) == 0) != corrupt {
				t.Errorf("%+v, corrupt %v: delivered %v, want delivery only if intact", body, corrupt, local)
			}
		}
	}
}

// TestMessagesAreForwardedOnce checks that a forwarded message is not forwarded again.
func TestMessagesAreForwardedOnce(t *testing.T) {
	r := newRouters(9, relay.Options{})[0]
	inner := raft.Message{From: peerID(2), To: peerID(3), Term: 1, Body: raft.Heartbeat{Round: 1}}
	for from, want := range map[int]int{2: 1, 4: 0} {
		_, forward := r.Receive(0, []raft.Message{{From: peerID(from), To: peerID(1), Body: raft.NewRelayed(inner)}})
		if len(forward) != want {
			t.Errorf("from node %d: forwarded %v, want %d messages", from, forward, want)
		}
	}
}

// TestOnlyRepliesProveReachability checks that a member that sends read requests but no replies is
// switched to a direct route.
func TestOnlyRepliesProveReachability(t *testing.T) {
	interval := 60 * time.Millisecond
	leader := newRouters(9, relay.Options{Heartbeat: interval})[0]
	leader.Send(0, heartbeats(9, 1))
	var unreachable raft.PeerID
	for i := 2; i <= 9; i++ {
		if relayID := leader.Relay(peerID(i)); relayID != peerID(i) {
			unreachable = peerID(i)
		}
	}
	for now := time.Duration(0); now < 5*interval; now += interval {
		var ms []raft.Message
		for i := 2; i <= 9; i++ {
			m := raft.Message{From: peerID(i), To: peerID(1), Term: 3, Body: raft.HeartbeatReply{Round: 1}}
			if m.From == unreachable {
				m.Body = raft.ReadIndex{Read: 1}
			}
			ms = append(ms, m)
		}
		leader.Receive(now, ms)
		leader.Send(now, heartbeats(9, 1))
	}
	if relayID := leader.Relay(unreachable); !relayID.IsZero() {
		t.Errorf("unreachable member %v still uses relay %v", unreachable, relayID)
	}
}

// TestNewLeaderUsesResponsiveRelays checks that a new leader does not select a relay that has not
// replied to it.
func TestNewLeaderUsesResponsiveRelays(t *testing.T) {
	const n = 9
	for seed := range uint64(20) {
		net := &network{routers: newRouters(n, relay.Options{Seed: seed}), autoReply: true}
		leader := net.routers[0]
		for round := range uint64(40) {
			if round%20 == 0 { // simulate an election after a node has failed
				net.down = map[int]bool{5 + int(round)/20: true}
				leader.SetPeers(peers(n))
			}
			net.delivered = nil
			net.send(leader.Send(net.now, heartbeats(n, 1+round)))
			if got := slices.IndexFunc(net.delivered, func(m raft.Message) bool { return m.To == peerID(2) }); got < 0 {
				t.Fatalf("seed %d: node 2 did not receive round %d", seed, 1+round)
			}
			net.now += 60 * time.Millisecond
		}
	}
}

// TestRelayCollectsRepliesForFewLeaders checks that a relay collects replies for only a few
// leaders, even if a bundle contains replies to many different recipients.
func TestRelayCollectsRepliesForFewLeaders(t *testing.T) {
	r := newRouters(9, relay.Options{})[0]
	var replies []raft.Message
	for i := range 1000 {
		replies = append(replies,
			raft.Message{From: peerID(2), To: peerID(3 + i), Term: 1, Body: raft.HeartbeatReply{Round: 1}})
	}
	r.Receive(0, []raft.Message{{From: peerID(2), To: peerID(1), Body: raft.NewRelayed(replies...)}})
	if got := len(r.Wake(time.Second)); got < 1 || got > 10 {
		t.Errorf("collected replies for %d leaders, want 1 to 10", got)
	}
}

// TestFailedRelayDoesNotTriggerElection checks that a relay failure never cuts off a follower long
// enough for it to suspect the leader, which takes at least three heartbeat intervals.
func TestFailedRelayDoesNotTriggerElection(t *testing.T) {
	const n, interval = 9, 60 * time.Millisecond
	for seed := range uint64(50) {
		net := &network{
			routers:   newRouters(n, relay.Options{Seed: seed, Heartbeat: interval}),
			down:      map[int]bool{},
			autoReply: true,
		}
		lastContact := map[raft.PeerID]time.Duration{}
		for round := range uint64(60) {
			net.now = time.Duration(round) * interval
			if round%20 == 10 {
				net.down = map[int]bool{int(net.routers[0].Relay(peerID(2)).Node): true}
			}
			now := net.now
			net.delivered = nil
			net.send(net.routers[0].Send(net.now, heartbeats(n, 1+round)))
			for _, m := range net.delivered {
				lastContact[m.To] = now
			}
			for i := 2; i <= n; i++ {
				if gap := now - lastContact[peerID(i)]; gap >= 3*interval && !net.down[i] {
					t.Fatalf("seed %d: at %v, node %d has received no message for %v", seed, now, i, gap)
				}
			}
		}
	}
}

// A notification for a single member is sent directly. The member's replies must still be batched.
func TestCommitNotificationKeepsReturnRoute(t *testing.T) {
	net := &network{routers: newRouters(9, relay.Options{})}
	leader := net.routers[0]
	net.send(leader.Send(0, heartbeats(9, 1)))
	for _, notification := range heartbeats(9, 0) {
		member := notification.To
		net.send(leader.Send(net.now, []raft.Message{notification}))
		reply := raft.Message{From: member, To: peerID(1), Term: 3, Body: raft.AppendReply{OK: true}}
		sent := net.routers[member.Node-1].Send(net.now, []raft.Message{reply})
		if relayID := leader.Relay(member); relayID != member && sent[0].To != relayID {
			t.Errorf("%v replied to %v, want its relay %v", member, sent[0].To, relayID)
		}
	}
}
