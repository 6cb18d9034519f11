package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// Options configures a [Gossip].
type Options struct {
	// Self is the node's initial metadata. Use [Gossip.SetSelf] to change it.
	Self Meta
	// ClusterName labels all gossip traffic and is sent unencrypted. Messages from nodes with a
	// different name are discarded.
	ClusterName string
	// Packets and Streams are a UDP socket and a TCP listener, usually on the same port. Run closes
	// them.
	Packets net.PacketConn
	Streams net.Listener
	// Dial opens a stream to another node. If nil, TCP is used.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Advertise is the address at which other nodes reach this one. If zero, the listen address is
	// used, which must not be a wildcard address.
	Advertise netip.AddrPort
	// Keyring encrypts and authenticates all gossip. If nil, gossip is unencrypted, and any host
	// that can reach the port can join.
	Keyring *Keyring
	Profile Profile
	// Seeds are the addresses to join. Each is retried until the node at that address is a live
	// member.
	Seeds    []Seed
	Resolver Resolver // if nil, net.DefaultResolver is used

	Logger *slog.Logger
	Events Events
}

// Events contains optional callbacks. They are called sequentially from the goroutine of
// [Gossip.Run].
type Events struct {
	// Changed is called after the member list has changed.
	Changed func()
	// Suspect is called when a probe of a member fails, or when the member is declared dead. The
	// member may still be running.
	Suspect func(Member)
	// Refused is called when this node rejects another node or is rejected by it.
	Refused func(Rejection)
}

// Status is the liveness of a member according to gossip.
type Status byte

// Member statuses.
const (
	Alive  Status = iota // responds to probes
	Failed               // stopped responding without leaving
	Left                 // left gracefully
)

// String returns "alive", "failed" or "left".
func (s Status) String() string {
	switch s {
	case Alive:
		return "alive"
	case Failed:
		return "failed"
	default:
		return "left"
	}
}

// A Member is a node in the gossip pool, possibly the local one.
type Member struct {
	Meta
	Address netip.AddrPort // address of the gossip port
	Status  Status
	Since   time.Time // time of the last status change
}

// A Rejection describes why another node could not become a member.
type Rejection struct {
	Address string // address of the other node
	Name    string // name of the other node, if known
	Reason  error
	At      time.Time
}

// Gossip is the local node's participation in the gossip pool. All methods are safe for concurrent
// use.
type Gossip struct {
	opts        Options
	address     netip.AddrPort
	timing      timing
	wake        chan struct{}   // signals Run that events are pending
	keyCommands chan keyCommand // key commands for Run to apply

	broadcaster broadcaster

	mu             sync.Mutex             // guards the fields below
	list           *memberlist.Memberlist // nil before Run
	self           Meta
	seedsTried     bool // see SeedsTried
	members        map[string]Member
	leavingMembers map[string]struct{} // live members that have sent a leave message
	membersChanged chan struct{}       // closed and replaced when members changes

	respondedSeeds []netip.AddrPort // see Responded
	raftAddresses  []string         // see SetRaftAddresses
	counts         Counts
	pending        pendingEvents
	rejected       rejectionLog
}

// New returns a Gossip for the local node. It sends no traffic until Run is called.
func New(o Options) (*Gossip, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Dial == nil {
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	if o.Resolver == nil {
		o.Resolver = net.DefaultResolver
	}
	if o.ClusterName == "" || len(label(o.ClusterName)) > memberlist.LabelMaxSize {
		return nil, fmt.Errorf("cluster name must be 1 to %d bytes long for gossip, got %d",
			memberlist.LabelMaxSize-len(label("")), len(o.ClusterName))
	}
	timing, err := o.Profile.timing()
	if err != nil {
		return nil, err
	}
	address, err := o.advertiseAddr()
	if err != nil {
		return nil, err
	}
	g := &Gossip{
		opts:           o,
		address:        address,
		timing:         timing,
		self:           o.Self,
		members:        map[string]Member{},
		leavingMembers: map[string]struct{}{},
		wake:           make(chan struct{}, 1),
		keyCommands:    make(chan keyCommand, 16),
		broadcaster:    broadcaster{sem: make(chan struct{}, 1)},
		membersChanged: make(chan struct{}),
		rejected:       newRejectionLog(),
	}
	g.syncKeyMeta()
	if err := g.self.validate(); err != nil {
		return nil, err
	}
	return g, nil
}

func label(cluster string) string { return "lockd/" + cluster }

// advertiseAddr returns the address at which other nodes reach this one.
func (o *Options) advertiseAddr() (netip.AddrPort, error) {
	if o.Advertise.IsValid() {
		return o.Advertise, nil
	}
	addr, err := netip.ParseAddrPort(o.Packets.LocalAddr().String())
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("parse gossip listen address: %w", err)
	}
	addr = netip.AddrPortFrom(addr.Addr().Unmap(), addr.Port())
	if addr.Addr().IsUnspecified() {
		return netip.AddrPort{}, fmt.Errorf("gossip listens on the wildcard address %s: set an advertise address", addr)
	}
	return addr, nil
}

// Run takes part in gossip until ctx is done. It then notifies the other members that the node is
// leaving, and waits up to one second for that broadcast. It returns an error only if gossip fails
// to start.
func (g *Gossip) Run(ctx context.Context) error {
	t := newTransport(ctx, &g.opts, g.address)
	list, err := g.broadcaster.start(g.memberlistConfig(t))
	if err != nil {
		return errors.Join(fmt.Errorf("start gossip: %w", err), t.Shutdown())
	}
	g.mu.Lock()
	g.list = list
	g.mu.Unlock()
	rejoinCtx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { g.rejoinLoop(rejoinCtx, list) })
	g.eventLoop(ctx)
	stop()
	g.broadcaster.stop()
	g.sendLeave(list)
	// Leave waits for several retransmissions, although one is usually enough. A timeout is
	// therefore logged only at debug level.
	if err = list.Leave(leaveTimeout); err != nil {
		g.opts.Logger.Debug("leave broadcast may not have reached all members", slog.Any("error", err))
	}
	err = list.Shutdown() // also cancels the dials of rejoinLoop
	wg.Wait()
	if err != nil {
		g.opts.Logger.Warn("failed to close the gossip port", slog.Any("error", err))
	}
	return nil
}

const leaveTimeout = time.Second

// memberlistConfig returns the configuration for memberlist.
func (g *Gossip) memberlistConfig(t *transport) *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	g.timing.applyTo(c)
	c.Name, c.Label = g.opts.Self.Peer.name(), label(g.opts.ClusterName)
	c.Transport = t
	c.BindPort, c.AdvertisePort = int(g.address.Port()), int(g.address.Port())
	c.DeadNodeReclaimTime = 10 * time.Second
	c.DelegateProtocolMin, c.DelegateProtocolMax = minGossipVersion, maxGossipVersion
	c.DelegateProtocolVersion = maxGossipVersion
	d := &delegate{g}
	c.Delegate = d
	c.Events = d
	c.Alive = d
	c.Merge = d
	c.Conflict = d
	if g.opts.Keyring != nil {
		c.Keyring = g.opts.Keyring.ring
	}
	c.Logger = slog.NewLogLogger(logHandler{g}, slog.LevelInfo)
	return c
}

// The range of gossip payload versions that this build can read.
const (
	minGossipVersion = 1
	maxGossipVersion = 1
)

// eventLoop delivers events and applies key commands until ctx is done.
func (g *Gossip) eventLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case cmd := <-g.keyCommands:
			g.applyKeyCommand(cmd)
		case <-g.wake:
			g.flushEvents(ctx)
		}
	}
}

func (g *Gossip) flushEvents(ctx context.Context) {
	g.mu.Lock()
	pending := g.pending
	g.pending = pendingEvents{}
	g.mu.Unlock()
	pending.deliver(ctx, &g.opts)
}

func (g *Gossip) wakeEventLoop() {
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// Address returns the node's advertised gossip address.
func (g *Gossip) Address() netip.AddrPort { return g.address }

// Members returns all known members, including this node, sorted by name. Members that have failed
// or left are retained for three days.
func (g *Gossip) Members() []Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	list := make([]Member, 0, len(g.members))
	for _, m := range g.members {
		list = append(list, m)
	}
	slices.SortFunc(list, compareMembers)
	return list
}

// Counts contains the failure detector's statistics since the node started, including false
// positives.
type Counts struct {
	Suspicions  uint64 // failed probes of other members
	Failures    uint64 // members declared dead
	Refutations uint64 // times that this node refuted a report that it was suspect or dead
}

// Counts returns the failure detector's statistics.
func (g *Gossip) Counts() Counts {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.counts
}

// Health returns memberlist's health score for this node, from 0 (probes complete on time) to 7. A
// slow node may wrongly declare other members dead.
func (g *Gossip) Health() int {
	g.mu.Lock()
	list := g.list
	g.mu.Unlock()
	if list == nil {
		return 0
	}
	return list.GetHealthScore()
}
