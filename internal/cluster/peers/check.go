package peers

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// NodeInfo contains a node's clock readings and version information.
type NodeInfo struct {
	Wall time.Time `json:"wall"`
	// Uptime is the monotonic time since an arbitrary starting point.
	Uptime  time.Duration `json:"up"`
	Version string        `json:"version"`
	// Peer identifies the reporting node.
	Peer raft.PeerID `json:"peer,omitzero"`
	// ClusterVersion is the version by which the node currently applies log entries.
	ClusterVersion uint64 `json:"cluster_version,omitempty"`
	// MaxSupportedVersion is the newest cluster version that the build supports.
	MaxSupportedVersion uint64 `json:"applies,omitempty"`
	// MaxAllowedVersion is the newest cluster version that the configuration allows; 0 means no
	// limit.
	MaxAllowedVersion uint64 `json:"max_cluster_version,omitempty"`
	// Rules is a checksum of the node's access rules, as in PeerCheck.Rules.
	Rules string `json:"access_rules,omitempty"`
	// Admitted reports whether the node has already joined once.
	Admitted bool `json:"admitted,omitempty"`
	// Report contains the node's settings and conditions.
	Report NodeReport `json:"report"`
	// HistoryProgress is nil unless the node is copying the lock history.
	HistoryProgress *HistoryProgress `json:"history_progress,omitempty"`
}

// NoRules is the checksum of a node without access rules.
const NoRules = "none"

// HasRules reports whether the node has access rules. The receiver may be nil.
func (i *NodeInfo) HasRules() bool { return i != nil && i.Rules != NoRules }

// checkTarget is a node to check, taken from the Raft configuration or from gossip.
type checkTarget struct {
	name                       string
	id                         raft.PeerID
	raftAddress, clientAddress string
	member                     *membership.Member // nil if the node is unknown to gossip
}

// A Checker tests connectivity from this node to the other nodes.
type Checker struct {
	Self      raft.PeerID
	Directory *Directory
	Dial      func(ctx context.Context, address string) (net.Conn, error)
	// Transport is nil if this node has no cluster yet, in which case it cannot send peer RPCs.
	Transport *tcp.Transport
	Gossip    *membership.Gossip // nil if gossip is disabled
}

// Check tests every port of every other node and returns the results sorted by node name. It takes
// a few seconds. The configuration is empty if this node has no cluster yet.
func (c *Checker) Check(ctx context.Context, config raft.Config) []nodetypes.PeerCheck {
	targets := c.targets(config)
	checks := make([]nodetypes.PeerCheck, len(targets))
	var wg sync.WaitGroup
	for i, target := range targets {
		wg.Go(func() { checks[i] = c.check(ctx, target) })
	}
	wg.Wait()
	return checks
}

// targets returns the other members of the configuration and the live gossip members, sorted by
// name.
func (c *Checker) targets(config raft.Config) (list []checkTarget) {
	for _, p := range config.Peers() {
		target := checkTarget{name: c.Directory.Name(p.ID), id: p.ID, raftAddress: p.Address}
		if node, ok := c.Directory.Lookup(p.ID.Node); ok {
			target.clientAddress = node.Address
		}
		list = append(list, target)
	}
	var members []membership.Member
	if c.Gossip != nil {
		members = c.Gossip.Members()
	}
	for _, m := range members {
		id := RaftID(m.Peer)
		i := slices.IndexFunc(list, func(target checkTarget) bool { return target.id == id })
		if i < 0 && m.Status != membership.Alive {
			continue
		}
		if i < 0 {
			list = append(list, checkTarget{name: m.Name, id: id, raftAddress: m.Raft})
			i = len(list) - 1
		}
		list[i].member, list[i].clientAddress = &m, cmp.Or(list[i].clientAddress, m.Client)
	}
	list = slices.DeleteFunc(list, func(target checkTarget) bool { return target.id == c.Self })
	slices.SortFunc(
		list,
		func(a, b checkTarget) int { return strings.Compare(a.name+a.raftAddress, b.name+b.raftAddress) },
	)
	return list
}

func (c *Checker) check(ctx context.Context, target checkTarget) nodetypes.PeerCheck {
	result := nodetypes.PeerCheck{
		Name:   target.name,
		ID:     target.id.String(),
		Raft:   target.raftAddress,
		Client: target.clientAddress,
	}
	var wg sync.WaitGroup
	if target.member != nil {
		result.Gossip = target.member.Address.String()
		wg.Go(func() {
			udpErr, tcpErr := c.Gossip.CheckConnectivity(*target.member)
			result.UDPError, result.TCPError = errorText(udpErr), errorText(tcpErr)
		})
	}
	if target.clientAddress != "" {
		wg.Go(func() { result.ClientError = errorText(c.checkDial(ctx, target.clientAddress)) })
	}
	wg.Go(func() {
		err := c.compareClocks(ctx, target, &result)
		result.RaftError, result.RaftErrorCode = errorText(err), CodeOf(err)
	})
	wg.Wait()
	return result
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// checkDial opens a connection to address and closes it.
func (c *Checker) checkDial(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	conn, err := c.Dial(ctx, address)
	if err != nil {
		return err
	}
	return conn.Close()
}

// A clock comparison takes two samples, clockSampleInterval apart, to measure drift. Each sample is
// the fastest of clockSampleAttempts round trips.
const (
	clockSampleAttempts = 5
	clockSampleInterval = 2 * time.Second
)

// compareClocks samples the clocks of a node via its Raft port and stores the results in result.
func (c *Checker) compareClocks(ctx context.Context, target checkTarget, result *nodetypes.PeerCheck) error {
	if c.Transport == nil {
		// Without a transport, only TCP connectivity can be checked.
		return c.checkDial(ctx, target.raftAddress)
	}
	remote, err := c.Transport.Probe(ctx, target.raftAddress)
	switch {
	case err != nil:
		return err
	case remote.ID != target.id:
		return errors.New("a different node responded at this address: " + remote.ID.String())
	}
	first, err := c.sampleClock(ctx, target.raftAddress)
	if err != nil {
		return err
	}
	result.Version, result.Rules = first.info.Version, first.info.Rules
	timer := time.NewTimer(clockSampleInterval)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	second, err := c.sampleClock(ctx, target.raftAddress)
	if err != nil {
		return err
	}
	result.Clock = compareSamples(first, second)
	return nil
}

// A clockSample is a reading of a remote node's clocks. The reading was taken at localTime, plus or
// minus uncertainty.
type clockSample struct {
	info        *NodeInfo
	localTime   time.Time
	uncertainty time.Duration
}

func (c *Checker) sampleClock(ctx context.Context, address string) (best clockSample, err error) {
	for range clockSampleAttempts {
		start := time.Now()
		ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
		r, err := Call(ctx, c.Transport, address, Request{Info: true})
		cancel()
		if err != nil {
			return clockSample{}, err
		}
		if r.Info == nil {
			return clockSample{}, errors.New("response contains no clock reading")
		}
		if uncertainty := time.Since(start) / 2; best.info == nil || uncertainty < best.uncertainty {
			best = clockSample{r.Info, start.Add(uncertainty), uncertainty}
		}
	}
	return best, nil
}

func compareSamples(first, second clockSample) nodetypes.ClockCheck {
	result := nodetypes.ClockCheck{
		Known:       true,
		Ahead:       second.info.Wall.Sub(second.localTime.Round(0)),
		Uncertainty: second.uncertainty,
	}
	localElapsed, remoteElapsed := second.localTime.Sub(first.localTime), second.info.Uptime-first.info.Uptime
	// The remote uptime decreases if the node restarted between the samples.
	if localElapsed > 0 && remoteElapsed > 0 {
		result.Faster = float64(remoteElapsed)/float64(localElapsed) - 1
		result.Uncertain = float64(first.uncertainty+second.uncertainty) / float64(localElapsed)
	}
	return result
}
