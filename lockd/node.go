package lockd

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/buildinfo"
	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/frontend/httpapi"
	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/observability/metrics"
	"github.com/lockd/lockd/internal/platform/host"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/membership"
)

// node is a running Server. It starts in two steps: open creates everything that works without a
// cluster, and join then creates the member.
type node struct {
	config    *Config
	log       *slog.Logger
	metrics   *metrics.Metrics
	bootID    uint64
	startTime time.Time
	fail      context.CancelCauseFunc // stops the node immediately

	storage   storage
	ports     ports
	access    accessControl
	api       *httpapi.API
	directory *peers.Directory
	gossip    *membership.Gossip // nil if gossip is disabled
	opened    chan struct{}      // closed when open has succeeded

	joiner *joiner
	member *member // only safe to read once hasJoined is true, or in a callback of Raft
}

func newNode(c *Config, fail context.CancelCauseFunc) *node {
	n := &node{
		config:    c,
		bootID:    rand.Uint64(),
		startTime: time.Now(),
		fail:      fail,
		opened:    make(chan struct{}),
		joiner:    newJoiner(c),
	}
	if c.Logger != nil {
		n.log = slog.New(peerNameHandler{Handler: c.Logger.Handler(), peerName: n.peerName})
	}
	n.ports = ports{config: c, log: n.log}
	n.access = accessControl{config: c, log: n.log, ports: &n.ports}
	return n
}

// open loads the node's stored data and opens the client, HTTP and gossip ports. It runs before
// join so that the addresses can be advertised to other nodes.
func (n *node) open(ctx context.Context) (err error) {
	if err := host.CheckMemoryLimits(); err != nil {
		return err
	}
	if n.metrics, err = metrics.New(n.config.MeterProvider, n.config.LockClasses); err != nil {
		return err
	}
	err = n.storage.open(n.config, replica.Options{
		Logger: n.log,
		Events: n.metrics.ReplicaEvents(),
		// These are called only after Raft has started, so the member exists.
		Applied:   func(a replica.Applied) { n.member.onApplied(a) },
		Installed: func() { n.member.onSnapshotInstalled() },
	})
	if err != nil {
		return err
	}
	if err := n.ports.listen(ctx); err != nil {
		return err
	}
	if err := n.access.open(); err != nil {
		return err
	}
	n.ports.applyTLSMode()
	id := &n.storage.id
	if n.config.waitsForInit() && !id.Bootstrapped && id.Restored == nil {
		n.ports.client = server.NewWaitingListener(n.ports.client, n.ports.clientTLS, n.joiner.initAdvice)
	}
	n.openAPI()
	self := wire.Node{ID: uint64(id.ID), Name: id.Name, Address: n.ports.advertisedClient(), Voter: !id.Joins}
	listed := slices.Concat(id.Members, storedMembers(n.config.InitialCluster))
	n.directory = peers.NewDirectory(self, id.ClusterName, listed)
	if err := n.openGossip(ctx); err != nil {
		return err
	}
	n.joiner.finder = n.config.newFinder(n.gossip)
	n.ports.publish(n.gossip)
	close(n.opened)
	return nil
}

// close releases the resources that open acquired.
func (n *node) close() error { return errors.Join(n.ports.close(), n.storage.close()) }

// hasOpened reports whether open has completed, after which the listeners and n.gossip are safe to
// read.
func (n *node) hasOpened() bool { return isClosed(n.opened) }

func (n *node) hasJoined() bool { return n.joiner.hasJoined() }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func version() string { return buildinfo.Read().Version }

func userAgent() string { return "lockd/" + version() }
