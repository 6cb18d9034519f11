package acceptance

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lockd/lockd/lockd"
)

// A clientFault starts a network fault between a host and all nodes. It returns a function that
// must run before the host's links are healed.
type clientFault func(w *workload, host string) (end func())

var clientFaults = []choice[clientFault]{
	{"lost responses", 2, func(w *workload, host string) func() {
		w.eachNode(func(node string) { w.cluster.Net.CutOneWay(node, host) })
		return func() { w.cluster.Net.Reset(host) }
	}},
	{"disconnect", 1, func(w *workload, host string) func() {
		w.cluster.Isolate(host)
		w.cluster.Net.Reset(host)
		return func() {}
	}},
	{"stalled connections", 1, func(w *workload, host string) func() {
		w.cluster.Isolate(host)
		return func() {}
	}},
	{"connection reset", 1, func(w *workload, host string) func() {
		w.cluster.Net.Reset(host)
		return func() {}
	}},
	{"slow client", 1, func(w *workload, host string) func() {
		w.eachNode(func(node string) { w.cluster.Net.Delay(node, host, 120*time.Millisecond) })
		return func() { w.eachNode(func(node string) { w.cluster.Net.Delay(node, host, hostLatency) }) }
	}},
}

// A nodeFault starts a fault of one node and returns the function that ends it.
type nodeFault func(ctx context.Context, w *workload, node int) (end func())

var nodeFaults = []choice[nodeFault]{
	{"crash", 2, func(_ context.Context, w *workload, node int) func() {
		w.cluster.Crash(node)
		return func() { w.cluster.Run(node) }
	}},
	{"isolated node", 2, func(_ context.Context, w *workload, node int) func() {
		return w.partition(node, w.nodeNames())
	}},
	{"hung node", 2, func(_ context.Context, w *workload, node int) func() {
		peers := w.nodeNames()
		if w.pinnedHost != nil {
			peers = append(peers, w.pinnedHost.host)
		}
		for _, h := range w.hosts {
			peers = append(peers, h.host)
		}
		return w.partition(node, peers)
	}},
	{"restart", 2, func(_ context.Context, w *workload, node int) func() {
		w.cluster.Stop(node)
		return func() { w.cluster.Run(node) }
	}},
	{"one link down", 1, func(_ context.Context, w *workload, node int) func() {
		return w.partition(node, []string{w.cluster.Name((node + 1) % nodeCount)})
	}},
	{"slow node", 1, func(_ context.Context, w *workload, node int) func() {
		name := w.cluster.Name(node)
		w.eachNode(func(peer string) { w.cluster.Net.Delay(name, peer, 100*time.Millisecond) })
		return func() { w.eachNode(func(peer string) { w.cluster.Net.Delay(name, peer, 0) }) }
	}},
	{"stalled disk", 1, func(_ context.Context, w *workload, node int) func() { return w.stallDisks(node) }},
	{"stalled disks", 1, func(_ context.Context, w *workload, node int) func() {
		return w.stallDisks(node, (node+1)%nodeCount)
	}},
	{"leadership transfer", 1, transferLeadership},
	{"power failure", 1, func(_ context.Context, w *workload, _ int) func() {
		for node := range nodeCount {
			w.cluster.Crash(node)
		}
		for node := range nodeCount {
			w.cluster.Run(node)
		}
		return func() {}
	}},
}

func transferLeadership(ctx context.Context, w *workload, _ int) func() {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = w.cluster.Server(w.leaderOr(ctx, 0)).TransferLeadership(ctx) // It fails if the followers lag.
	return func() {}
}

// stallDisks makes each log write of the nodes take long enough for a leader to hand over.
func (w *workload) stallDisks(nodes ...int) (end func()) {
	return w.setSyncDelay(nodes, 5*lockd.DefaultElection/2)
}

// setSyncDelay delays the log writes that the nodes start until end is called.
func (w *workload) setSyncDelay(nodes []int, delay time.Duration) (end func()) {
	set := func(delay time.Duration) {
		for _, node := range nodes {
			w.disks[node].Load().SetSyncDelay(delay)
		}
	}
	set(delay)
	return func() { set(0) }
}

// numOutageFaults is the number of entries at the start of nodeFaults that keep one node out of the
// cluster until the fault ends.
const numOutageFaults = 4

func (w *workload) nodeNames() (names []string) {
	w.eachNode(func(node string) { names = append(names, node) })
	return names
}

func (w *workload) eachNode(f func(node string)) {
	for i := range nodeCount {
		f(w.cluster.Name(i))
	}
}

// partition cuts a node off from its peers. Depending on the seed, the data in flight either
// arrives after the partition or is lost with the node's connections.
func (w *workload) partition(node int, peers []string) (heal func()) {
	name := w.cluster.Name(node)
	for _, peer := range peers {
		w.cluster.Net.Cut(name, peer)
	}
	return func() {
		if w.seed.newRand("reset after a partition").IntN(3) > 0 {
			w.cluster.Net.Reset(name)
		}
		for _, peer := range peers {
			w.cluster.Net.Heal(name, peer)
		}
	}
}

// leaderOr returns the leader, or fallback if there is none. All nodes must be running.
func (w *workload) leaderOr(ctx context.Context, fallback int) int {
	for node := range nodeCount {
		if status, err := w.cluster.Server(node).Status(ctx); err == nil && status.Role == "leader" {
			return node
		}
	}
	return fallback
}

// startRandomClientFault starts a client fault, which ends in the background. Most faults are
// shorter than the session TTL, so that the client has to resume its session instead of opening a
// new one.
func (w *workload) startRandomClientFault(ctx context.Context, r *rand.Rand, host string) {
	duration := randomDuration(r,
		oneOf(r, 300*time.Millisecond, 700*time.Millisecond, 700*time.Millisecond, 3*time.Second))
	w.startClientFault(ctx, choose(w.seed, r, clientFaults), host, duration)
}

func (w *workload) startClientFault(
	ctx context.Context,
	fault choice[clientFault],
	host string,
	duration time.Duration,
) {
	w.trace("fault: %s at %s for %v", fault.name, host, duration)
	w.count("fault: " + fault.name)
	end := fault.value(w, host)
	w.background.Go(func() {
		pause(context.WithoutCancel(ctx), duration)
		end()
		w.cluster.Reconnect(host)
	})
}

func (w *workload) startNodeFault(ctx context.Context, fault choice[nodeFault], node int) (end func()) {
	w.trace("fault: %s of n%d", fault.name, node+1)
	w.count("fault: " + fault.name)
	undo := fault.value(ctx, w, node)
	return func() {
		w.trace("fault: %s of n%d ends", fault.name, node+1)
		undo()
	}
}

// injectFaults injects faults until shortly before the workload ends. It finishes by making one
// node unavailable, and returns the function that restores that node.
func (w *workload) injectFaults(ctx context.Context, end time.Time) (restoreNode func()) {
	var clients sync.WaitGroup
	clients.Go(func() {
		r, hosts := w.seed.newRand("client faults"), append([]*appHost{w.pinnedHost}, w.hosts...)
		for pause(ctx, randomDuration(r, 600*time.Millisecond)) && time.Now().Before(end) {
			if w.seed.chance(r, "random client faults") {
				w.startRandomClientFault(ctx, r, oneOf(r, hosts...).host)
			}
		}
	})
	defer clients.Wait()
	r := w.seed.newRand("node faults")
	for pause(ctx, randomDuration(r, time.Second)) && time.Until(end) > 2*time.Second {
		if w.seed.weight("node faults") > 0 {
			node := r.IntN(nodeCount)
			if w.seed.chance(r, "target the leader") {
				node = w.leaderOr(ctx, node)
			}
			undo := w.startNodeFault(ctx, choose(w.seed, r, nodeFaults), node)
			pause(ctx, randomDuration(r, 2*time.Second))
			undo()
		}
	}
	w.cluster.WaitReady()
	return w.startNodeFault(ctx, choose(w.seed, r, nodeFaults[:numOutageFaults]), w.pinnedHost.node)
}
