package config

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

// normalizeAddresses converts the address settings to host:port. A listen address without a port
// gets the default port, and an advertised address gets the port of its listen address. Host names
// keep their case, because the initial members identify the cluster.
func (c *Config) normalizeAddresses() (errs []error) {
	parse := func(name, text, defaultPort string) string {
		address, isTLS, err := netaddr.Parse(text, defaultPort)
		if isTLS && c.TLSCert == "" {
			err = fmt.Errorf("%q requires TLS; set tls_cert or use %s", text, address)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %s: %w", c.sources[name], strings.ReplaceAll(name, "-", "_"), err))
		}
		return address
	}
	for _, a := range []struct {
		name     string
		value    *string
		portFrom *string
		canBeOff bool
	}{
		{"listen-client", &c.ListenClient, new(lockd.DefaultListenClient), false},
		{"listen-raft", &c.ListenRaft, new(lockd.DefaultListenRaft), false},
		{"listen-gossip", &c.ListenGossip, new(lockd.DefaultListenGossip), true},
		{"listen-http", &c.ListenHTTP, new(lockd.DefaultListenHTTP), true},
		{"advertise-client", &c.AdvertiseClient, &c.ListenClient, false},
		{"advertise-raft", &c.AdvertiseRaft, &c.ListenRaft, false},
		{"advertise-gossip", &c.AdvertiseGossip, &c.ListenGossip, false},
	} {
		_, notBool := textvalue.ParseBool(*a.value)
		switch {
		case *a.value == "", a.name == "advertise-gossip" && !c.usesGossip():
		case a.canBeOff && isOff(*a.value) && !textvalue.IsNumber(*a.value):
			*a.value = lockd.Off
		case notBool == nil && len(*a.value) > 1:
			errs = append(errs, fmt.Errorf("%s: invalid address %q (use host:port)", c.sources[a.name], *a.value))
		default:
			*a.value = parse(a.name, *a.value, fixedPort(*a.portFrom))
		}
	}
	c.InitialCluster = splitAtSpaces(c.InitialCluster)
	for i, member := range c.InitialCluster {
		if name, address, ok := strings.Cut(member, "="); ok {
			// The list must be the same on every node, so a port cannot come from a local setting.
			var port string
			if netaddr.Port(c.ListenRaft) == strconv.Itoa(membership.DefaultRaftPort) {
				port = netaddr.Port(c.ListenRaft)
			}
			c.InitialCluster[i] = name + "=" + parse("initial-cluster", address, port)
		}
	}
	c.Join = splitAtSpaces(c.Join)
	for i, seed := range c.Join {
		switch {
		case strings.HasPrefix(seed, seedFileScheme):
		case strings.Contains(seed, "://"):
			c.Join[i] = parse("join", seed, strconv.Itoa(membership.DefaultPort))
		default:
			c.Join[i] = cmp.Or(strings.TrimRight(seed, "/"), seed)
		}
	}
	return errs
}

// fixedPort returns the port of address, or "" if it has none or the system chooses it.
func fixedPort(address string) string { return strings.TrimPrefix(netaddr.Port(address), "0") }

const seedFileScheme = "file://"

var spacedEquals = regexp.MustCompile(`\s*=\s*`)

// splitAtSpaces splits the items of a list of members or seeds that was separated by white space.
func splitAtSpaces(items []string) (split []string) {
	for _, item := range items {
		if strings.HasPrefix(item, seedFileScheme) {
			split = append(split, item)
		} else {
			split = append(split, strings.Fields(spacedEquals.ReplaceAllString(item, "="))...)
		}
	}
	return split
}
