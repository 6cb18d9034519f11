package tcp

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/lockd/lockd/raft"
)

// Options configures a Transport. Cluster, Self, and either Listener or Listen are required.
type Options struct {
	// Cluster is the cluster ID. It must be the same on all nodes of a cluster and unique to it.
	Cluster [16]byte
	// Self is the ID of this node.
	Self raft.PeerID
	// Boot is the boot ID, which distinguishes processes that use the same data directory. If zero,
	// a random value is used.
	Boot uint64

	// Listener accepts connections and is closed by the Transport. If it is nil, New listens on the
	// TCP address Listen.
	Listener net.Listener
	Listen   string
	// Advertise is the address at which other nodes can reach this node. A peer that does not have
	// this node in its configuration yet sends its replies there. It defaults to the listener's
	// address.
	Advertise string
	// Dial opens connections. If nil, a net.Dialer for TCP is used.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// TLS, if not nil, is used for both inbound and outbound connections. It must contain a server
	// certificate and RootCAs. If ServerName is empty, the dialed host is used.
	TLS *tls.Config
	// AcceptPlaintext also accepts connections without TLS, which are not authenticated, and
	// DialPlaintext dials without TLS. They have no effect if TLS is nil. A failed TLS connection
	// is never retried in plaintext.
	//
	// Enabling TLS on a running cluster takes three rolling restarts: the first with both options
	// set, the second with only AcceptPlaintext set, and the third with neither.
	AcceptPlaintext, DialPlaintext bool
	// Mismatches records the connections that fail because of TLS settings or certificates. If nil,
	// a new log is created.
	Mismatches *MismatchLog

	// Answer is the RPC handler. It handles the requests that other nodes send with Transport.Call.
	// The text of its error is returned to the caller. It may be called concurrently, and before
	// Start. Its context is canceled after one minute or when the Transport closes. If nil, all
	// RPCs are rejected.
	Answer func(ctx context.Context, from Caller, req []byte) ([]byte, error)

	// Logger logs established, rejected and lost connections. If nil, nothing is logged.
	Logger *slog.Logger
	// Events holds callbacks for events that affect the whole node.
	Events Events
	// Seed seeds the random jitter of the dial backoff.
	Seed uint64
	// Limits sets queue sizes and timeouts.
	Limits Limits
}

// Limits holds the queue sizes and timeouts of a Transport. A zero field selects the default.
type Limits struct {
	// LogMessages and LogBytes limit the Appends and AppendReplies queued for one peer. The
	// defaults are 16,384 and 64 MiB. Most of the queued bytes are shared with entries that the
	// node already keeps in memory.
	LogMessages int
	LogBytes    int
	// UrgentMessages limits all other messages queued for one peer. The default is 4,096.
	UrgentMessages int
	// Connect is the timeout for establishing a TCP connection. It is short because the kernel
	// backs off its retransmissions after two lost packets. From then on, a new dial detects a
	// repaired network sooner than the pending one. The default is 1.5 s.
	Connect time.Duration
	// Handshake is the timeout for a dial, including its handshake. The default is 5 s.
	Handshake time.Duration
	// Write is the timeout for writing one batch of messages. The default is 10 s.
	Write time.Duration
	// Silence is the idle timeout of a snapshot stream. The default is 10 s.
	Silence time.Duration
	// CloneCheck is the time that a connected peer has to respond to a ping when a second process
	// connects with the same PeerID. The default is 1 s.
	CloneCheck time.Duration
	// MinBackoff and MaxBackoff bound the delay between dials to one peer. The defaults are 10 ms
	// and 1 s.
	MinBackoff, MaxBackoff time.Duration
}

// Events holds optional callbacks. They must not block.
type Events struct {
	// Clone is called when two running processes have the same PeerID and the newer one is
	// rejected. That peer's votes and acknowledgments should no longer be trusted.
	Clone func(Clone)
	// Refused is called when a peer rejects a message connection from this node. CodeClone means
	// that the peer considers this node a copy of another running process.
	Refused func(HandshakeError)
	// Misdirected is called for each inbound message connection that is rejected because the dialer
	// expects another cluster or another peer at this address. The argument identifies the dialer.
	// It may be called before Start. Snapshots, probes and RPCs do not trigger it.
	Misdirected func(Caller)
}

// Clone describes two processes that have the same PeerID.
type Clone struct {
	Peer         raft.PeerID
	Boot, Second uint64 // boot IDs of the original and the rejected process
	Remote       string // remote address of the rejected process
}

// Status is the state that a node reports to probes. The zero value describes a node that already
// belongs to a cluster.
type Status struct {
	// Empty reports that the node has no log or configuration and can be bootstrapped.
	Empty bool
	// Detail is application-defined data of at most MaxDetailBytes.
	Detail []byte
}

// MaxDetailBytes is the maximum size of Status.Detail.
const MaxDetailBytes = 1024

// Identity describes a listening node, as reported in its handshake.
type Identity struct {
	Cluster [16]byte
	ID      raft.PeerID
	Boot    uint64
	Status  Status
}

func (o *Options) init(ctx context.Context) error {
	if o.Cluster == [16]byte{} {
		return errors.New("raft/tcp: Options.Cluster is zero")
	}
	if o.Self.Node == 0 {
		return errors.New("raft/tcp: Options.Self has no node ID")
	}
	for o.Boot == 0 {
		var b [8]byte
		_, _ = rand.Read(b[:]) // never fails
		o.Boot = binary.LittleEndian.Uint64(b[:])
	}
	if o.Dial == nil {
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.Mismatches = cmp.Or(o.Mismatches, new(MismatchLog))
	o.Limits.setDefaults()
	if o.Listener == nil {
		listener, err := new(net.ListenConfig).Listen(ctx, "tcp", o.Listen)
		if err != nil {
			return fmt.Errorf("raft/tcp: %w", err)
		}
		o.Listener = listener
	}
	o.Advertise = cmp.Or(o.Advertise, o.Listener.Addr().String())
	if len(o.Advertise) > raft.MaxAddressBytes {
		_ = o.Listener.Close()
		return fmt.Errorf("raft/tcp: advertised address is longer than %d bytes", raft.MaxAddressBytes)
	}
	return nil
}

func (l *Limits) setDefaults() {
	l.LogMessages = cmp.Or(l.LogMessages, 16<<10)
	l.LogBytes = cmp.Or(l.LogBytes, 64<<20)
	l.UrgentMessages = cmp.Or(l.UrgentMessages, 4<<10)
	l.Connect = cmp.Or(l.Connect, 1500*time.Millisecond)
	l.Handshake = cmp.Or(l.Handshake, 5*time.Second)
	l.Write = cmp.Or(l.Write, 10*time.Second)
	l.Silence = cmp.Or(l.Silence, 10*time.Second)
	l.CloneCheck = cmp.Or(l.CloneCheck, time.Second)
	l.MinBackoff = cmp.Or(l.MinBackoff, 10*time.Millisecond)
	l.MaxBackoff = cmp.Or(l.MaxBackoff, time.Second)
}
