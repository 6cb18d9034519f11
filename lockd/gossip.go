package lockd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"

	"github.com/lockd/lockd/internal/cluster"
	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// keyringName is the name of the gossip keyring file in the data directory.
const keyringName = nodestore.KeyringFile

// openGossip opens the gossip port and creates n.gossip, unless gossip is disabled. It does not
// start gossiping.
func (n *node) openGossip(ctx context.Context) error {
	c := n.config
	if c.ListenGossip == Off {
		return nil
	}
	keyring, err := c.keyring()
	if err != nil {
		return err
	}
	packets, streams, err := c.listenGossip(ctx)
	if err != nil {
		return fmt.Errorf("listen on the gossip port: %w", err)
	}
	o := membership.Options{
		Self: membership.Meta{
			Peer: membership.Peer{
				Node:        uint64(n.storage.id.ID),
				Incarnation: n.storage.id.Incarnation,
			},
			Name:      n.storage.id.Name,
			Client:    n.ports.advertisedClient(),
			Zone:      c.Zone,
			Build:     shortVersion(),
			FormatMin: locktable.CommandVersion,
			FormatMax: locktable.MaxVersion,
			NonVoter:  c.NonVoter,
			Expect:    uint8(c.BootstrapExpect),
		},
		ClusterName: c.ClusterName,
		Packets:     packets,
		Streams:     streams,
		Dial:        c.Dial,
		Keyring:     keyring,
		Profile:     c.GossipProfile,
		Logger:      n.log,
		Events:      membership.Events{Suspect: n.onSuspect},
	}
	for _, s := range c.Join {
		seed, err := membership.ParseSeed(s)
		if err != nil {
			return err // already checked by Validate
		}
		o.Seeds = append(o.Seeds, seed)
	}
	if c.AdvertiseGossip != "" {
		if o.Advertise, err = netip.ParseAddrPort(c.AdvertiseGossip); err != nil {
			return err // already checked by Validate
		}
	}
	if n.gossip, err = membership.New(o); err != nil {
		return errors.Join(err, packets.Close(), streams.Close())
	}
	return nil
}

// listenGossip opens a TCP listener and a UDP socket on the same port. If the configured port is 0,
// the port chosen for TCP may be in use for UDP, so it retries a few times.
func (c *Config) listenGossip(ctx context.Context) (packets net.PacketConn, streams net.Listener, err error) {
	host, port, err := net.SplitHostPort(c.ListenGossip)
	if err != nil {
		return nil, nil, err
	}
	const maxAttempts = 10
	for range maxAttempts {
		if streams, err = c.Listen(ctx, c.ListenGossip); err != nil {
			return nil, nil, err
		}
		// A listener's address is always valid.
		addr := netip.MustParseAddrPort(streams.Addr().String())
		packets, err = c.ListenPacket(ctx, net.JoinHostPort(host, strconv.Itoa(int(addr.Port()))))
		if err == nil {
			return packets, streams, nil
		}
		err = errors.Join(err, streams.Close())
		if port != "0" {
			break
		}
	}
	return nil, nil, err
}

// keyring returns the node's gossip keyring, or nil if gossip is not encrypted.
func (c *Config) keyring() (*membership.Keyring, error) {
	var initialKey membership.Key
	if c.GossipKey != "" {
		var err error
		if initialKey, err = membership.ParseKey(c.GossipKey); err != nil {
			return nil, err
		}
	}
	if c.Memory {
		if initialKey == nil {
			return nil, nil //nolint:nilnil // no key, no ring
		}
		return membership.NewKeyring(initialKey)
	}
	keyring, err := membership.OpenKeyring(filepath.Join(c.DataDir, keyringName), initialKey)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // no key, no ring
	}
	return keyring, err
}

// onSuspect passes a gossip suspicion to Raft as a failure hint. It drops the suspicion if this
// node is behind on its own probes, because an overloaded node suspects healthy members too.
func (n *node) onSuspect(m membership.Member) {
	if n.hasJoined() && n.gossip.Health() == 0 {
		n.member.raft.Suspect(peers.RaftID(m.Peer))
	}
}

// skipRaftSeeds stops gossip from dialing seeds that are Raft ports of members.
func (m *member) skipRaftSeeds(c raft.Config) {
	if m.gossip == nil {
		return
	}
	var addresses []string
	for _, p := range c.Peers() {
		addresses = append(addresses, p.Address)
	}
	m.gossip.SetRaftAddresses(addresses)
}

// shortVersion returns the build version, truncated to fit in the gossip metadata.
func shortVersion() string {
	const maxLen = 31
	v := version()
	return v[:min(len(v), maxLen)]
}

var errNoGossip = errors.New("gossip is disabled on this node; start it with a gossip port")

// rotateKeys executes a key rotation step. Every member of the Raft configuration must be
// reachable.
func (n *node) rotateKeys(ctx context.Context, cmd KeyCommand) error {
	if n.gossip == nil {
		return errNoGossip
	}
	var required []membership.Peer
	if n.hasJoined() {
		var err error
		if required, err = n.member.cluster.KeyRecipients(ctx); err != nil {
			return err
		}
	} else if clusters, _ := bootstrap.ClustersOf(n.gossip.Members()); len(clusters) > 0 {
		return cluster.ErrRotationOnNonMember
	}
	if cmd.Kind == KeyInstall {
		k, err := membership.ParseKey(cmd.Key)
		if err != nil {
			return err
		}
		return n.gossip.InstallKey(ctx, k, required)
	}
	id, err := membership.ParseKeyID(cmd.Key)
	switch {
	case err != nil:
		return err
	case cmd.Kind == KeyUse:
		return n.gossip.UseKey(ctx, id, required)
	case cmd.Kind == KeyRemove:
		return n.gossip.RemoveKey(ctx, id, required)
	}
	return fmt.Errorf("unknown keyring command %q", cmd.Kind)
}
