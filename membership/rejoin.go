package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
)

// Settings of the rejoin loop. memberlist discards a member 30 seconds after its death, so without
// this loop the two sides of a longer partition would never reconnect.
const (
	isolatedRejoinInterval = time.Second // used while no other member is alive
	rejoinInterval         = 5 * time.Second
	// maxRejoinAttempts is the maximum number of addresses that are tried in one round. They are
	// chosen at random.
	maxRejoinAttempts = 8
)

// rejoinLoop periodically tries to join the seeds and failed members until ctx is done.
func (g *Gossip) rejoinLoop(ctx context.Context, list *memberlist.Memberlist) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	<-timer.C
	g.joinMissing(ctx, list, math.MaxInt)
	g.mu.Lock()
	g.seedsTried = ctx.Err() == nil
	g.mu.Unlock()
	timer.Reset(isolatedRejoinInterval)
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		g.joinMissing(ctx, list, maxRejoinAttempts)
		interval := rejoinInterval
		if g.countLivePeers() == 0 {
			interval = isolatedRejoinInterval
		}
		timer.Reset(interval*4/5 + rand.N(interval*2/5))
	}
}

func (g *Gossip) countLivePeers() int {
	n := 0
	for _, m := range g.Members() {
		if m.Status == Alive && m.Peer != g.opts.Self.Peer {
			n++
		}
	}
	return n
}

// SeedsTried reports whether every seed has been tried at least once since Run started,
// successfully or not. Until then, an empty member list does not imply that the node is alone.
func (g *Gossip) SeedsTried() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.seedsTried
}

// joinMissing tries to join up to limit randomly chosen addresses that are not live members.
func (g *Gossip) joinMissing(ctx context.Context, list *memberlist.Memberlist, limit int) {
	addresses := g.missingAddresses(ctx)
	rand.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	for _, a := range addresses[:min(len(addresses), limit)] {
		if ctx.Err() != nil {
			return
		}
		_, err := list.Join([]string{a.String()})
		g.setResponded(a, err == nil)
		if err != nil && ctx.Err() == nil && !g.isRaftPort(a.Port()) {
			g.reportJoinError(a.String(), err)
		}
	}
}

// Responded reports whether the latest attempt to gossip with a seed address succeeded. With port
// mapping, a seed address differs from the address in the member list.
func (g *Gossip) Responded(address netip.AddrPort) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Contains(g.respondedSeeds, address)
}

// setResponded records the result of an attempt. Only the most recent addresses are retained.
func (g *Gossip) setResponded(address netip.AddrPort, responded bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.respondedSeeds = slices.DeleteFunc(g.respondedSeeds, func(a netip.AddrPort) bool { return a == address })
	if responded {
		g.respondedSeeds = append(g.respondedSeeds[max(0, len(g.respondedSeeds)-maxSeedAddresses):], address)
	}
}

// isRaftPort reports whether the members use a port number for Raft and not for gossip. A seed
// address may have a Raft port, in which case a failure to gossip with it is expected.
func (g *Gossip) isRaftPort(port uint16) bool {
	suffix, isRaft := ":"+strconv.Itoa(int(port)), port == DefaultRaftPort
	for _, m := range g.Members() {
		if m.Address.Port() == port {
			return false
		}
		isRaft = isRaft || strings.HasSuffix(m.Raft, suffix)
	}
	return isRaft
}

// missingAddresses returns the addresses of the seeds and failed members, excluding those of live
// members.
func (g *Gossip) missingAddresses(ctx context.Context) []netip.AddrPort {
	var candidates []netip.AddrPort
	for _, s := range g.opts.Seeds {
		addrs, err := s.resolve(ctx, g.opts.Resolver)
		if err != nil && ctx.Err() == nil {
			g.recordRejection(s.String(), "", err)
		}
		candidates = append(candidates, addrs...)
	}
	live := map[netip.AddrPort]bool{g.address: true}
	for _, m := range g.Members() {
		switch m.Status {
		case Alive:
			live[m.Address] = true
		case Failed:
			candidates = append(candidates, m.Address)
		case Left: // it left deliberately
		}
	}
	slices.SortFunc(candidates, netip.AddrPort.Compare)
	candidates = slices.Compact(candidates)
	return g.withoutRaftAddresses(ctx, slices.DeleteFunc(candidates, func(a netip.AddrPort) bool { return live[a] }))
}

// SetRaftAddresses sets the Raft addresses of the cluster's members. Seeds that resolve to one of
// them are no longer dialed.
func (g *Gossip) SetRaftAddresses(addresses []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.raftAddresses = slices.Clone(addresses)
}

// withoutRaftAddresses deletes the Raft addresses of members from list. It also discards any
// mismatches that were recorded for those addresses, which are not gossip ports.
func (g *Gossip) withoutRaftAddresses(ctx context.Context, list []netip.AddrPort) []netip.AddrPort {
	g.mu.Lock()
	addresses := g.raftAddresses
	g.mu.Unlock()
	for _, address := range addresses {
		s, err := ParseSeed(address)
		if err != nil || !slices.ContainsFunc(list, func(a netip.AddrPort) bool { return a.Port() == s.port }) {
			continue
		}
		resolved, _ := s.resolve(ctx, g.opts.Resolver) // The Raft transport reports the error.
		list = slices.DeleteFunc(list, func(a netip.AddrPort) bool { return slices.Contains(resolved, a) })
		g.mu.Lock()
		for _, a := range resolved {
			g.rejected.forgetMismatch(a.String())
		}
		g.mu.Unlock()
	}
	return list
}

// Join makes one attempt to join the nodes that s resolves to. It returns nil as soon as one of
// them accepts, and otherwise the error for each address. Members that fail later are retried
// automatically, but s is not retained; to use a seed after a restart, add it to Options.Seeds.
func (g *Gossip) Join(ctx context.Context, s Seed) error {
	g.mu.Lock()
	list := g.list
	g.mu.Unlock()
	if list == nil {
		return errors.New("gossip has not started")
	}
	addrs, err := s.resolve(ctx, g.opts.Resolver)
	if len(addrs) == 0 && err != nil {
		return err
	}
	addrs = slices.DeleteFunc(addrs, func(a netip.AddrPort) bool { return a == g.address })
	if len(addrs) == 0 {
		return fmt.Errorf("%s resolves to this node itself or to no address", s)
	}
	var errs []error
	for _, a := range addrs {
		_, err := list.Join([]string{a.String()})
		if err == nil {
			return nil
		}
		_, reason := g.explainJoinError(a.String(), err)
		errs = append(errs, fmt.Errorf("%s: %w", a, reason))
	}
	return errors.Join(errs...)
}

// reportJoinError records a rejection if the error requires an operator's attention. An unreachable
// peer is routine and is logged only at debug level.
func (g *Gossip) reportJoinError(address string, err error) {
	isDown, reason := g.explainJoinError(address, err)
	if isDown {
		g.opts.Logger.Debug("gossip peer is not responding", slog.String("address", address), slog.Any("error", reason))
		return
	}
	g.recordRejection(address, "", reason)
}

// explainJoinError converts a memberlist join error into a readable one, and reports whether the
// peer is merely down or unreachable.
func (g *Gossip) explainJoinError(address string, err error) (isDown bool, reason error) {
	text := err.Error() // memberlist does not wrap errors
	if _, first, ok := strings.Cut(text, "\t* "); ok {
		text = strings.TrimSpace(first)
	}
	text = strings.TrimPrefix(text, "failed to join "+address+": ")
	containsAny := func(parts ...string) bool {
		return slices.ContainsFunc(parts, func(p string) bool { return strings.Contains(text, p) })
	}
	_, reason = g.parseMismatch(text)
	switch {
	case reason != nil:
		return false, mismatchError{reason}
	case containsAny("EOF", "reset by peer"):
		reason = fmt.Errorf(
			"peer closed the connection, probably because it uses a different gossip key or cluster name "+
				"(this node has cluster name %q and %s); see the peer's log",
			g.opts.ClusterName, g.describeKey())
		return false, mismatchError{reason}
	}
	return containsAny("timeout", "deadline exceeded", "refused", "unreachable", "no route"), errors.New(text)
}
