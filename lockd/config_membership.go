package lockd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// discoversCluster reports whether a node with an empty data directory searches for a cluster via
// seeds instead of creating one.
func (c *Config) discoversCluster() bool {
	return len(c.InitialCluster) == 0 && (len(c.Join) > 0 || c.BootstrapExpect > 0)
}

// waitsForInit reports whether a node without bootstrap settings and with an empty data directory
// creates its cluster only on request. Other hosts may hold locks of an earlier cluster at the same
// address, and a new cluster would grant those locks again.
func (c *Config) waitsForInit() bool {
	if c.Memory || len(c.InitialCluster) > 0 || c.discoversCluster() {
		return false
	}
	// The Raft port counts, because the cluster may have had other members. The HTTP port grants
	// locks to another host only if it can authenticate that host.
	addresses := []string{c.ListenClient, c.ListenRaft}
	if c.AccessFile != "" || c.ClientTLS != nil {
		addresses = append(addresses, c.ListenHTTP)
	}
	if !isWildcard(c.AdvertiseClient) { // a proxy forwards that address to the client port
		addresses = append(addresses, c.AdvertiseClient)
	}
	return slices.ContainsFunc(addresses, netaddr.IsBeyondLoopback)
}

// newFinder returns a Finder for the configured members and seeds. gossip may be nil.
func (c *Config) newFinder(gossip *membership.Gossip) *bootstrap.Finder {
	f := bootstrap.NewFinder(c.identityConfig(), gossip)
	for _, text := range c.Join {
		if seed, err := membership.ParseSeed(text); err == nil { // Validate reports the error.
			f.AddSeed(seed)
		}
	}
	return f
}

// isMultiNode reports whether the configuration implies that the cluster has or will have other
// nodes.
func (c *Config) isMultiNode() bool { return len(c.InitialCluster) > 1 || c.discoversCluster() }

func (c *Config) setMembershipDefaults() {
	c.ReplaceAfter = cmp.Or(c.ReplaceAfter, DefaultReplaceAfter)
	if c.ListenGossip == "" {
		c.ListenGossip = Off
		if len(c.Join) > 0 || c.BootstrapExpect > 0 {
			c.ListenGossip = DefaultListenGossip
		}
	}
	if c.ListenPacket == nil {
		c.ListenPacket = func(ctx context.Context, address string) (net.PacketConn, error) {
			return new(net.ListenConfig).ListenPacket(ctx, "udp", address)
		}
	}
}

func (c *Config) checkMembership() error {
	var errs []error
	for _, s := range c.Join {
		if _, err := membership.ParseSeed(s); err != nil {
			errs = append(errs, fmt.Errorf("Join: %w", err))
		}
	}
	if c.BootstrapExpect != 0 && (c.BootstrapExpect < 1 || c.BootstrapExpect > raft.MaxVoters) {
		errs = append(errs, fmt.Errorf("BootstrapExpect %d must be between 1 and %d",
			c.BootstrapExpect, raft.MaxVoters))
	}
	if c.BootstrapExpect > 0 && len(c.InitialCluster) > 0 {
		errs = append(errs, errors.New("BootstrapExpect and InitialCluster are mutually exclusive"))
	}
	if c.BootstrapFile != "" && (len(c.Join) == 0 || len(c.InitialCluster) > 0) {
		errs = append(errs, errors.New("BootstrapFile requires Join, and cannot be used with InitialCluster"))
	}
	if c.DeclaredSize < 0 || c.DeclaredSize > raft.MaxVoters || c.ReplaceAfter < 0 {
		errs = append(errs,
			fmt.Errorf("DeclaredSize %d must be between 0 and %d, and ReplaceAfter %v must not be negative",
				c.DeclaredSize, raft.MaxVoters, c.ReplaceAfter))
	}
	errs = append(errs, c.checkGossip(), c.checkPreferredLeaders())
	if c.discoversCluster() {
		errs = append(errs, checkAdvertised("AdvertiseRaft", c.AdvertiseRaft, c.ListenRaft))
	}
	return errors.Join(errs...)
}

// maxPreferredLeaders is the maximum number of entries in Config.PreferredLeaders.
const maxPreferredLeaders = 32

// checkPreferredLeaders validates the form of the list. An entry that matches no voter is only a
// warning in the health report, because the members can change.
func (c *Config) checkPreferredLeaders() error {
	if len(c.PreferredLeaders) > maxPreferredLeaders {
		return fmt.Errorf("PreferredLeaders has %d entries; the maximum is %d",
			len(c.PreferredLeaders), maxPreferredLeaders)
	}
	for i, entry := range c.PreferredLeaders {
		switch {
		case entry == "":
			return errors.New("PreferredLeaders has an empty entry")
		case len(entry) > maxNameBytes:
			return fmt.Errorf("PreferredLeaders entry %q has %d bytes; the maximum is %d",
				entry, len(entry), maxNameBytes)
		case entry != strings.TrimSpace(entry) || strings.Contains(entry, ","):
			return fmt.Errorf("PreferredLeaders entry %q must be one node name or zone, without surrounding spaces",
				entry)
		case slices.Contains(c.PreferredLeaders[:i], entry):
			return fmt.Errorf("PreferredLeaders lists %q twice", entry)
		}
	}
	return nil
}

// checkAdvertised returns an error if a port would be advertised with a wildcard address.
func checkAdvertised(field, advertised, listenAddr string) error {
	switch {
	case advertised != "" && isWildcard(advertised):
		return fmt.Errorf("%s %q is a wildcard address and cannot be dialed", field, advertised)
	case advertised == "" && isWildcard(listenAddr):
		return advertiseRequiredError(field, listenAddr)
	}
	return nil
}

// advertiseRequiredError returns the error for a missing AdvertiseClient, AdvertiseRaft or
// AdvertiseGossip.
func advertiseRequiredError(field, listenAddr string) error {
	port := strings.ToLower(strings.TrimPrefix(field, "Advertise"))
	return fmt.Errorf("%s is required because the listen address %q is a wildcard; set --advertise-%s ADDRESS:PORT",
		field, listenAddr, port)
}

func (c *Config) checkGossip() error {
	if c.ListenGossip == Off {
		if c.discoversCluster() {
			return errors.New("ListenGossip is off, but gossip is required to discover a cluster")
		}
		return nil
	}
	errs := []error{checkAddress("ListenGossip", c.ListenGossip), c.GossipProfile.Validate()}
	if c.AdvertiseGossip != "" {
		if _, err := netip.ParseAddrPort(c.AdvertiseGossip); err != nil {
			err = fmt.Errorf("AdvertiseGossip %q must be an IP address and a port", c.AdvertiseGossip)
			if hint := netaddr.BracketHint(c.AdvertiseGossip); hint != "" {
				err = fmt.Errorf("%w (%s)", err, hint)
			}
			errs = append(errs, err)
		}
	} else if isWildcard(c.ListenGossip) {
		errs = append(errs, advertiseRequiredError("AdvertiseGossip", c.ListenGossip))
	}
	if c.GossipKey != "" {
		if _, err := membership.ParseKey(c.GossipKey); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
