package membership

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
)

// delegate implements memberlist's callbacks. memberlist often calls them with its own lock held,
// so they must not block, perform I/O, call into memberlist or retain their arguments.
type delegate struct{ g *Gossip }

var (
	_ memberlist.Delegate         = (*delegate)(nil)
	_ memberlist.EventDelegate    = (*delegate)(nil)
	_ memberlist.AliveDelegate    = (*delegate)(nil)
	_ memberlist.MergeDelegate    = (*delegate)(nil)
	_ memberlist.ConflictDelegate = (*delegate)(nil)
)

// NodeMeta implements memberlist.Delegate.
func (d *delegate) NodeMeta(int) []byte {
	d.g.mu.Lock()
	defer d.g.mu.Unlock()
	return d.g.self.encode()
}

// NotifyMsg implements memberlist.Delegate. It handles leave messages and key commands.
func (d *delegate) NotifyMsg(b []byte) {
	if name, ok := decodeLeave(b); ok {
		d.g.handleLeave(name)
		return
	}
	cmd, err := decodeKeyCommand(b)
	// Ignore key commands if gossip is unencrypted, because they cannot be authenticated.
	if err != nil || d.g.opts.Keyring == nil {
		return
	}
	select {
	case d.g.keyCommands <- cmd:
	default: // drop it; the sender notices that it was not applied
	}
}

// GetBroadcasts implements memberlist.Delegate.
func (d *delegate) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate.
func (d *delegate) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (d *delegate) MergeRemoteState([]byte, bool) {}

// NotifyAlive implements memberlist.AliveDelegate. It rejects incompatible nodes.
func (d *delegate) NotifyAlive(n *memberlist.Node) error {
	m, err := d.g.checkPeer(n)
	if err != nil {
		d.g.recordRejection(addressOf(n).String(), m.Name, err)
	}
	return err
}

// NotifyMerge implements memberlist.MergeDelegate. It runs on both sides of a join, so both can
// report why the join failed.
func (d *delegate) NotifyMerge(peers []*memberlist.Node) error {
	for _, n := range peers {
		if m, err := d.g.checkPeer(n); err != nil {
			d.g.recordRejection(addressOf(n).String(), m.Name, err)
			return err
		}
	}
	return nil
}

// NotifyConflict implements memberlist.ConflictDelegate. It is called when two addresses claim the
// same identity. Either the node has moved, or a second node runs with a copy of its data
// directory. The two cases cannot be distinguished while the old address is in the member list.
func (d *delegate) NotifyConflict(existing, other *memberlist.Node) {
	m, _ := decodeMeta(existing.Meta)
	reason := fmt.Errorf("peer has the same identity as the node at %s: either that node has moved and will rejoin "+
		"shortly, or its data directory was copied", addressOf(existing))
	if existing.Name == d.g.opts.Self.Peer.name() {
		reason = errors.New("other nodes list this node at that address: " +
			"either it has moved, or a copy of its data directory is running there")
	}
	d.g.recordRejection(addressOf(other).String(), m.Name, reason)
}

// NotifyJoin implements memberlist.EventDelegate.
func (d *delegate) NotifyJoin(n *memberlist.Node) { d.g.updateMember(n, Alive) }

// NotifyUpdate implements memberlist.EventDelegate.
func (d *delegate) NotifyUpdate(n *memberlist.Node) { d.g.updateMember(n, Alive) }

// NotifyLeave implements memberlist.EventDelegate.
func (d *delegate) NotifyLeave(n *memberlist.Node) { d.g.updateMember(n, Failed) }

func addressOf(n *memberlist.Node) netip.AddrPort {
	a, _ := netip.AddrFromSlice(n.Addr)
	return netip.AddrPortFrom(a.Unmap(), n.Port)
}

// checkPeer decodes a node's metadata and returns an error if the node cannot be a member.
func (g *Gossip) checkPeer(n *memberlist.Node) (Meta, error) {
	m, err := decodeMeta(n.Meta)
	if err != nil {
		return Meta{}, err
	}
	if n.Name != m.Peer.name() {
		return m, fmt.Errorf("peer has gossip name %q, but its metadata identifies it as %q", n.Name, m.Peer.name())
	}
	if n.DMin > maxGossipVersion || n.DMax < minGossipVersion {
		return m, fmt.Errorf("peer supports gossip versions %d to %d, but this node supports %d to %d",
			n.DMin, n.DMax, minGossipVersion, maxGossipVersion)
	}
	g.mu.Lock()
	self := g.self
	g.mu.Unlock()
	if m.Peer == self.Peer {
		return m, nil
	}
	if zero := (ClusterID{}); m.Cluster != zero && self.Cluster != zero && m.Cluster != self.Cluster {
		return m, fmt.Errorf("peer belongs to cluster %s, but this node belongs to %s", m.Cluster, self.Cluster)
	}
	if m.FormatMin > self.FormatMax || m.FormatMax < self.FormatMin {
		return m, fmt.Errorf("peer (build %s) supports formats %d to %d, but this node (build %s) supports %d to %d: "+
			"upgrade one release at a time",
			m.Build, m.FormatMin, m.FormatMax, self.Build, self.FormatMin, self.FormatMax)
	}
	if addr := addressOf(n); addr.Addr().IsLoopback() != g.address.Addr().IsLoopback() {
		return m, fmt.Errorf("one of %s and %s is a loopback address, so the nodes cannot reach each other: "+
			"set an advertise address on each node", addr, g.address)
	}
	return m, nil
}

// recordRejection queues a rejection for Run to report, once per address and reason.
func (g *Gossip) recordRejection(address, name string, reason error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	r := Rejection{Address: address, Name: name, Reason: reason, At: time.Now()}
	if _, ok := errors.AsType[mismatchError](reason); ok {
		g.rejected.recordMismatch(r)
	}
	if g.pending.hasRoomForRejection() && g.rejected.markReported(r) {
		g.pending.addRejection(r)
		g.wakeEventLoop()
	}
}

const (
	// departedTTL is how long failed and departed members stay in the member list.
	departedTTL = 72 * time.Hour
	// maxDeparted is the maximum number of failed and departed members in the list. The oldest are
	// evicted first.
	maxDeparted = 256
)

// updateMember stores a copy of a node's state as reported by memberlist.
func (g *Gossip) updateMember(n *memberlist.Node, s Status) {
	meta, err := decodeMeta(n.Meta)
	if err != nil {
		return // checkPeer has already rejected the node
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, ok := g.leavingMembers[n.Name]; ok && s == Failed {
		s = Left // memberlist reports a graceful leave as a failure
	}
	delete(g.leavingMembers, n.Name)
	m := Member{Meta: meta, Address: addressOf(n), Status: s, Since: time.Now()}
	if previous, ok := g.members[n.Name]; ok && previous.Status == s {
		m.Since = previous.Since
	}
	g.members[n.Name] = m
	g.rejected.forgetReported(m.Address)
	g.pruneDeparted()
	if s == Failed {
		g.counts.Failures++
		g.pending.addSuspect(m)
	}
	g.notifyChange()
}

// notifyChange wakes all goroutines that are waiting for a membership change. The caller must hold
// mu.
func (g *Gossip) notifyChange() {
	g.pending.changed = true
	close(g.membersChanged)
	g.membersChanged = make(chan struct{})
	g.wakeEventLoop()
}

// pruneDeparted enforces departedTTL and maxDeparted. The caller must hold mu.
func (g *Gossip) pruneDeparted() {
	var departed []string
	for name, m := range g.members {
		if m.Status == Alive {
			continue
		}
		if time.Since(m.Since) > departedTTL {
			delete(g.members, name)
			continue
		}
		departed = append(departed, name)
	}
	if len(departed) <= maxDeparted {
		return
	}
	slices.SortFunc(departed, func(a, b string) int { return g.members[a].Since.Compare(g.members[b].Since) })
	for _, name := range departed[:len(departed)-maxDeparted] {
		delete(g.members, name)
	}
}

func compareMembers(a, b Member) int {
	if c := strings.Compare(a.Name, b.Name); c != 0 {
		return c
	}
	return strings.Compare(a.Peer.name(), b.Peer.name())
}
