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
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/host"
	"github.com/lockd/lockd/internal/storage/incarnation"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/raft"
)

// Diagnostics describes a node's host and its connectivity to the other nodes. It is the input of
// "lockd doctor".
type Diagnostics struct {
	Node     string        `json:"node"`
	Version  string        `json:"version"`
	Listens  Addresses     `json:"listens"`             // listen addresses
	Election time.Duration `json:"election_timeout_ns"` // Raft election timeout
	Joined   bool          `json:"joined"`              // the node has joined a cluster
	Host     Host          `json:"host"`
	Peers    []PeerCheck   `json:"peers"` // sorted by name
	Budgets  []Budget      `json:"budgets,omitempty"`
	Rules    string        `json:"access_rules"` // checksum of the access rules, or "none"
	// CertificateFrom and CertificateUntil are the validity period of the client port's
	// certificate. They are zero if the port has no certificate.
	CertificateFrom  time.Time `json:"certificate_from,omitzero"`
	CertificateUntil time.Time `json:"certificate_until,omitzero"`
	// JobTableFull is true if the job table has no room, so that jobs may not be monitored.
	JobTableFull bool `json:"job_table_full,omitempty"`
}

// PeerCheck is the result of probing the ports of another node. An empty error field means that the
// port responded, or that the node does not advertise it.
//
// See [nodetypes.PeerCheck] for the fields.
type PeerCheck = nodetypes.PeerCheck

// ClockCheck compares the clock of another node with the local clock.
//
// See [nodetypes.ClockCheck] for the fields.
type ClockCheck = nodetypes.ClockCheck

// Host describes the machine on which the process runs. Values that the operating system does not
// report are zero.
//
// See [nodetypes.Host] for the fields.
type Host = nodetypes.Host

// ClockSync is the kernel's clock synchronization status.
//
// See [nodetypes.ClockSync] for the fields.
type ClockSync = nodetypes.ClockSync

// DiskCheck is the result of a write test on a file system.
//
// See [nodetypes.DiskCheck] for the fields.
type DiskCheck = nodetypes.DiskCheck

// CheckHost inspects the host and measures disk latency. It writes 100 small records to a temporary
// file in dir, or in the nearest existing ancestor of dir, and then removes the file. Its duration
// depends on the disk. It returns early if ctx is done.
func CheckHost(ctx context.Context, dir string) Host {
	h := host.Check(ctx, dir)
	if _, err := locktable.TokenSeed(h.Time, incarnation.CommitTime(), time.Time{}, 0); err != nil {
		h.ClockError = err.Error()
	}
	return h
}

// MemoryLimit returns the number of bytes that the process may use, based on GOMEMLIMIT, its
// resource limits, its cgroup and the host's memory.
func MemoryLimit() uint64 { return host.MemoryLimit() }

// Diagnose inspects the host and probes every other node, which takes a few seconds. It writes a
// small temporary file to the data directory and changes no state.
func (s *Server) Diagnose(ctx context.Context) (*Diagnostics, error) {
	n, err := s.openedNode()
	if err != nil {
		return nil, err
	}
	return n.diagnose(ctx)
}

const diagnosticsTimeout = 20 * time.Second

func (n *node) diagnose(ctx context.Context) (*Diagnostics, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, diagnosticsTimeout, admin.ErrTimeout)
	defer cancel()
	report := &Diagnostics{
		Node:     n.config.Name,
		Version:  version(),
		Listens:  n.ports.listenAddresses(),
		Election: n.config.ElectionTimeout,
		Joined:   n.hasJoined(),
		Rules:    n.access.rulesChecksum(),
	}
	if cert := serverCertificate(n.config.ClientTLS); cert != nil {
		report.CertificateFrom, report.CertificateUntil = cert.NotBefore, cert.NotAfter
	}
	if report.Joined {
		report.Budgets = n.member.budgets()
		n.storage.state.View(func(t *locktable.Table) { report.JobTableFull = t.JobRoom() == 0 })
	}
	checker := peers.Checker{Self: n.storage.peerID, Directory: n.directory, Dial: n.config.Dial, Gossip: n.gossip}
	var members raft.Config
	if report.Joined {
		s, _, err := n.member.raft.Status(ctx)
		if err != nil {
			return nil, err
		}
		members, checker.Transport = s.Config, n.member.transport
	}
	report.Peers = checker.Check(ctx, members)
	// Test the disk last, because its load would distort the clock measurements.
	report.Host = CheckHost(ctx, n.config.DataDir)
	if report.Host.Disk.Path != "" {
		report.Host.Disk.Mark = n.config.MinFree // free space threshold
	}
	return report, nil
}

// currentTLSConfig returns the configuration that a server with config c would use for a new
// connection.
func currentTLSConfig(c *tls.Config) *tls.Config {
	if c == nil || c.GetConfigForClient == nil {
		return c
	}
	conn, other := net.Pipe() // GetConfigForClient may inspect the connection
	defer func() { _ = errors.Join(conn.Close(), other.Close()) }()
	if current, err := c.GetConfigForClient(&tls.ClientHelloInfo{Conn: conn}); err == nil && current != nil {
		return current
	}
	return c
}

// serverCertificate returns the current certificate of a server with config c, or nil if it has
// none.
func serverCertificate(c *tls.Config) *x509.Certificate {
	c = currentTLSConfig(c)
	if c == nil || len(c.Certificates) == 0 {
		return nil
	}
	return c.Certificates[0].Leaf
}
