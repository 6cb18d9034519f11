package nemesis

import (
	"slices"
	"time"

	"github.com/lockd/lockd/internal/test/netlab"
)

// link is one direction between two hosts.
type link struct{ from, to int }

// networkFault is an active fault on a set of links.
type networkFault struct {
	links  []link
	change func(*netlab.Link)
}

// network combines the effects of concurrent faults on the same links.
type network struct {
	lab          *netlab.Lab
	hosts        int
	linkConfigs  map[link]netlab.Link
	activeFaults []*networkFault
}

func newNetwork(lab *netlab.Lab, hosts int) *network {
	return &network{lab: lab, hosts: hosts, linkConfigs: map[link]netlab.Link{}}
}

// addFault applies change to the links. The returned function removes the fault and returns the
// number of packets that the fault affected. The count function extracts that number from a link's
// statistics.
func (n *network) addFault(
	links []link,
	count func(netlab.Stats) int64,
	change func(*netlab.Link),
) (removeFault func() int64) {
	nf := &networkFault{links, change}
	total := func() (packets int64) {
		for _, l := range links {
			packets += count(n.lab.LinkStats(l.from, l.to))
		}
		return packets
	}
	before := total()
	n.activeFaults = append(n.activeFaults, nf)
	n.apply()
	return func() int64 {
		n.activeFaults = slices.DeleteFunc(n.activeFaults, func(other *networkFault) bool { return other == nf })
		n.apply()
		return total() - before
	}
}

func (n *network) apply() {
	next := map[link]netlab.Link{}
	for _, nf := range n.activeFaults {
		for _, l := range nf.links {
			config := next[l]
			nf.change(&config)
			next[l] = config
		}
	}
	for from := range n.hosts {
		for to := range n.hosts {
			if l := (link{from, to}); from != to && n.linkConfigs[l] != next[l] {
				n.lab.Set(from, to, next[l])
			}
		}
	}
	n.linkConfigs = next
}

// linksBetween returns the links in both directions between two disjoint sets of hosts.
func linksBetween(a, b []int) []link {
	var links []link
	for _, x := range a {
		for _, y := range b {
			links = append(links, link{x, y}, link{y, x})
		}
	}
	return links
}

// linksAmong returns the links in both directions between all pairs of hosts.
func linksAmong(hosts []int) []link {
	var links []link
	for i, x := range hosts {
		links = append(links, linksBetween([]int{x}, hosts[i+1:])...)
	}
	return links
}

// without returns a copy of hosts without the excluded ones.
func without(hosts []int, excluded ...int) []int {
	return slices.DeleteFunc(slices.Clone(hosts), func(h int) bool { return slices.Contains(excluded, h) })
}

func cutPackets(s netlab.Stats) int64 { return s.Cut }

func (tb *testbed) cutLinks(links []link) func() int64 {
	return tb.network.addFault(links, cutPackets, func(config *netlab.Link) { config.Cut = true })
}

// pickLinks selects the links to degrade: all links, all links of one node, or that node's outgoing
// links.
func (tb *testbed) pickLinks(f fault) []link {
	target := int(f.seed>>8) % clusterSize
	nodeLinks := linksBetween([]int{target}, without(tb.faultableHosts(), target))
	switch f.seed % 3 {
	case 0:
		return linksAmong(tb.faultableHosts())
	case 1:
		return nodeLinks
	default:
		return slices.DeleteFunc(nodeLinks, func(l link) bool { return l.from != target })
	}
}

// degradeLinks injects packet loss, delay, duplication, reordering, corruption or a bandwidth
// limit.
func (tb *testbed) degradeLinks(f fault) (func() int64, error) {
	links := tb.pickLinks(f)
	inject := func(count func(netlab.Stats) int64, change func(*netlab.Link)) (func() int64, error) {
		return tb.network.addFault(links, count, change), nil
	}
	scale := func(lo, hi float64) float64 { return lo + f.severity*(hi-lo) }
	switch f.kind {
	case packetLoss:
		return inject(func(s netlab.Stats) int64 { return s.Lost },
			func(config *netlab.Link) { config.Loss = scale(0.02, 0.25) })
	case packetDelay:
		return inject(func(s netlab.Stats) int64 { return s.Delayed }, func(config *netlab.Link) {
			config.Delay = time.Duration(scale(float64(2*time.Millisecond), float64(80*time.Millisecond)))
			config.Jitter = config.Delay / 2
		})
	case packetDuplication:
		return inject(func(s netlab.Stats) int64 { return s.Duplicated },
			func(config *netlab.Link) { config.Duplicate = scale(0.05, 0.5) })
	case packetReordering:
		return inject(func(s netlab.Stats) int64 { return s.Reordered },
			func(config *netlab.Link) { config.Reorder = scale(0.02, 0.3) })
	case packetCorruption:
		return inject(func(s netlab.Stats) int64 { return s.Corrupted },
			func(config *netlab.Link) { config.Corrupt = scale(0.01, 0.1) })
	default: // bandwidthLimit
		return inject(func(s netlab.Stats) int64 { return s.Delayed },
			func(config *netlab.Link) { config.Rate = int64(scale(200_000, 20_000)) })
	}
}

// resetConnections resets all TCP connections of one node or worker.
func (tb *testbed) resetConnections(f fault) (func() int64, error) {
	hosts := tb.faultableHosts()
	for n := range hosts {
		target := hosts[(f.seed+uint64(n))%uint64(len(hosts))]
		before := tb.lab.Stats().Resets
		for _, other := range without(hosts, target) {
			tb.lab.Reset(target, other)
		}
		if resets := tb.lab.Stats().Resets - before; resets > 0 {
			return func() int64 { return resets }, nil
		}
	}
	return nil, errNoTarget
}

// partition cuts a set of links that depends on the fault's kind.
func (tb *testbed) partition(f fault) (func() int64, error) {
	members := tb.shuffledNodes(f)
	target := members[0]
	if leader, err := tb.findLeader(); err == nil && f.seed%3 == 0 {
		target = leader
	}
	switch f.kind {
	case networkSplit: // bits of the seed assign each worker to a side
		sides := [2][]int{members[:2], members[2:]}
		for i, w := range tb.workerHosts() {
			side := f.seed >> (10 + i) & 1
			sides[side] = append(slices.Clone(sides[side]), w)
		}
		return tb.cutLinks(linksBetween(sides[0], sides[1])), nil
	case oneWayCut:
		links := linksBetween([]int{target}, without(tb.faultableHosts(), target))
		if f.seed>>9&1 == 0 {
			links = linksBetween([]int{target}, without(members, target))
		}
		outgoing := f.seed>>10&1 == 0
		return tb.cutLinks(slices.DeleteFunc(links, func(l link) bool { return (l.from == target) != outgoing })), nil
	case nodeIsolation:
		return tb.cutLinks(linksBetween([]int{target}, without(tb.faultableHosts(), target))), nil
	case bridgePartition: // the remaining nodes reach both sides
		return tb.cutLinks(linksBetween(members[:2], members[2:4])), nil
	default: // clientIsolation
		w := tb.workerHosts()[f.seed%workerCount]
		return tb.cutLinks(linksBetween([]int{w}, members)), nil
	}
}

// isolateAndKill cuts all links of a node and then kills it. Its peers and clients are left with
// half-open connections.
func (tb *testbed) isolateAndKill(f fault) (func() int64, error) {
	target, err := tb.pickNode(f)
	if err != nil {
		return nil, err
	}
	restoreLinks := tb.cutLinks(linksBetween([]int{target}, without(tb.faultableHosts(), target)))
	restart := tb.kill(target)
	return func() int64 {
		droppedPackets := restoreLinks()
		restart()
		return droppedPackets
	}, nil
}
