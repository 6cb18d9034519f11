package lockd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/platform/host"
	"github.com/lockd/lockd/internal/storage/incarnation"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
)

// Checkup is what a node finds out about itself and about the way to the others, for "lockd doctor".
type Checkup struct {
	Node     string        `json:"node"`
	Version  string        `json:"version"`
	Listens  Addresses     `json:"listens"`
	Election time.Duration `json:"election_timeout_ns"`
	Joined   bool          `json:"joined"` // it has found its cluster
	Host     Host          `json:"host"`
	Peers    []PeerCheck   `json:"peers"` // by name
	Budgets  []Budget      `json:"budgets,omitempty"`
	Rules    string        `json:"access_rules"` // as in PeerCheck
	// The certificate of the client port is good from the one time to the other; zero: it has none.
	CertificateFrom  time.Time `json:"certificate_from,omitzero"`
	CertificateUntil time.Time `json:"certificate_until,omitzero"`
}

// PeerCheck is one other node as this one reaches it. An empty error: it answers, or the node does not tell that it has such a port.
type PeerCheck = peers.PeerCheck

// ClockCheck compares two clocks.
type ClockCheck = peers.ClockCheck

// Host is what a process finds out about the machine that it runs on. What the system does not tell is zero.
type Host = host.Host

// ClockSync is what the kernel knows of the service that sets its clock.
type ClockSync = host.ClockSync

// DiskCheck is how a file system has done.
type DiskCheck = host.DiskCheck

// CheckHost looks at the machine, and writes a hundred small records to a file of its own in dir, or in the nearest directory above
// it that is there. The file is gone afterwards. It takes as long as the disk does, and ends early with ctx.
func CheckHost(ctx context.Context, dir string) Host {
	h := host.Check(ctx, dir)
	if _, err := locktable.TokenSeed(h.Time, incarnation.BuiltAt(), time.Time{}, 0); err != nil {
		h.ClockError = err.Error()
	}
	return h
}

// MemoryLimit returns how much memory the process may take, as far as GOMEMLIMIT, its resource limits, its control group and the machine tell.
func MemoryLimit() uint64 { return host.MemoryLimit() }

// reading returns what this node tells of its clocks, and of its build.
func (n *node) reading() *peers.Reading {
	now := time.Now()
	r := &peers.Reading{Wall: now, Up: now.Sub(n.started), Version: version(), Peer: n.self, Applies: locktable.VersionMax, Hold: n.config.MaxClusterVersion, Rules: n.rulesSum()}
	n.state.View(func(t *locktable.Table) { r.Cluster = t.Version() })
	return r
}

// Check looks at the machine and at the way to every other node, which takes a few seconds. It writes a little to the disk of the data
// directory; it changes nothing.
func (s *Server) Check(ctx context.Context) (*Checkup, error) {
	n, err := s.open()
	if err != nil {
		return nil, err
	}
	return n.check(ctx)
}

const checkTime = 20 * time.Second

func (n *node) check(ctx context.Context) (*Checkup, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, checkTime, admin.ErrNoAnswer)
	defer cancel()
	c := &Checkup{Node: n.config.Name, Version: version(), Listens: n.listens(), Election: n.config.ElectionTimeout, Joined: n.hasJoined(), Rules: n.rulesSum()}
	if own := certificateOf(n.config.ClientTLS); own != nil {
		c.CertificateFrom, c.CertificateUntil = own.NotBefore, own.NotAfter
	}
	if c.Joined {
		c.Budgets = n.budget.All(n.clients)
	}
	way := peers.Checker{Self: n.self, Directory: n.directory, Dial: n.config.Dial, Gossip: n.gossip}
	var others raft.Config
	if c.Joined {
		s, _, err := n.raft.Status(ctx)
		if err != nil {
			return nil, err
		}
		others, way.Transport = s.Config, n.transport
	}
	c.Peers = way.Check(ctx, others)
	// The disk comes last: while it is busy no clock can be read.
	c.Host = CheckHost(ctx, n.config.DataDir)
	if c.Host.Disk.Path != "" {
		c.Host.Disk.Mark = n.config.MinFree
	}
	return c, nil
}

// inForce returns the configuration that a server uses for a connection now.
func inForce(c *tls.Config) *tls.Config {
	if c == nil || c.GetConfigForClient == nil {
		return c
	}
	conn, other := net.Pipe() // it may want to know who asks
	defer func() { _ = errors.Join(conn.Close(), other.Close()) }()
	if now, err := c.GetConfigForClient(&tls.ClientHelloInfo{Conn: conn}); err == nil && now != nil {
		return now
	}
	return c
}

// certificateOf returns the certificate that a server shows now; nil if it has none of its own.
func certificateOf(c *tls.Config) *x509.Certificate {
	c = inForce(c)
	if c == nil || len(c.Certificates) == 0 {
		return nil
	}
	return c.Certificates[0].Leaf
}
