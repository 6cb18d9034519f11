package netlab

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"
)

// maxHosts is limited by the lab's /24 subnet.
const maxHosts = 250

// Lab is a set of hosts and the switch that connects them. It is safe for concurrent use.
type Lab struct {
	hosts  []*host
	links  [][]*link // indexed by source and destination; nil on the diagonal
	closed chan struct{}
	loops  sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	cancels []context.CancelFunc
	errs    []error // errors of the switch
}

// RequireRoot skips the test unless LOCKD_ROOT=1 or CI=true is set.
func RequireRoot(t testing.TB) {
	t.Helper()
	if os.Getenv("LOCKD_ROOT") != "1" && os.Getenv("CI") != "true" {
		t.Skip("creating network namespaces requires root; set LOCKD_ROOT=1")
	}
}

// New is like Open, but closes the lab when the test ends. It fails the test if the lab cannot be
// created or its switch fails.
func New(t testing.TB, n int, seed uint64) *Lab {
	t.Helper()
	RequireRoot(t)
	l, err := Open(n, seed)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Errorf("close network lab: %v", err)
		}
	})
	return l
}

// Open creates n fully connected hosts, numbered from 0. The seed determines which packets the
// faults affect. The caller must close the lab.
func Open(n int, seed uint64) (*Lab, error) {
	if n < 1 || n > maxHosts {
		return nil, fmt.Errorf("network lab supports 1 to %d hosts, got %d", maxHosts, n)
	}
	l := &Lab{closed: make(chan struct{})}
	for i := range n {
		h, err := newHost(netip.AddrFrom4([4]byte{198, 18, 0, byte(i + 1)}))
		if err != nil {
			return nil, errors.Join(fmt.Errorf("create network lab: %w", err), l.Close())
		}
		l.hosts = append(l.hosts, h)
	}
	for from := range n {
		l.links = append(l.links, make([]*link, n))
		for to := range n {
			if from != to {
				l.links[from][to] = newLink(rand.New(rand.NewPCG(seed, uint64(from*maxHosts+to))), l.writer(to))
			}
		}
	}
	for from := range n {
		l.loops.Go(func() { l.readLoop(from) })
		for to := range n {
			if from != to {
				l.loops.Go(func() { l.links[from][to].run(l.closed) })
			}
		}
	}
	return l, nil
}

func (l *Lab) writer(to int) func([]byte) error {
	return func(packet []byte) error {
		_, err := l.hosts[to].tun.Write(packet)
		return err
	}
}

// readLoop forwards the packets that a host sends until its device is closed.
func (l *Lab) readLoop(from int) {
	buffer := make([]byte, mtu)
	for {
		n, err := l.hosts[from].tun.Read(buffer)
		if errors.Is(err, os.ErrClosed) {
			return
		}
		if err != nil {
			l.mu.Lock()
			l.errs = append(l.errs, fmt.Errorf("host %d: %w", from, err))
			l.mu.Unlock()
			return
		}
		if to, ok := l.destination(buffer[:n]); ok && to != from {
			l.links[from][to].forward(buffer[:n], time.Now())
		}
	}
}

// destination returns the index of a packet's destination host, or false if the lab has no such
// host.
func (l *Lab) destination(packet []byte) (int, bool) {
	if !isIPv4(packet) {
		return 0, false
	}
	to := binary.BigEndian.Uint32(packet[16:])
	first := l.hosts[0].address.As4()
	i := int64(to) - int64(binary.BigEndian.Uint32(first[:]))
	return int(i), i >= 0 && i < int64(len(l.hosts))
}

// Close kills the processes in the hosts and removes the hosts. Its result includes any errors of
// the switch. It must be called only once.
func (l *Lab) Close() error {
	l.mu.Lock()
	for _, cancel := range l.cancels { // covers commands that have not entered their host yet
		cancel()
	}
	l.mu.Unlock()
	var err error
	for _, h := range l.hosts {
		err = errors.Join(err, h.killProcesses())
	}
	close(l.closed)
	for _, h := range l.hosts {
		err = errors.Join(err, h.close())
	}
	l.loops.Wait()
	return errors.Join(append(l.errs, err)...)
}

// Addr returns the address of host i.
func (l *Lab) Addr(i int) netip.Addr { return l.hosts[i].address }

// RunIn calls f on a thread in host i and returns its error. Sockets and processes that f creates
// belong to the host.
func (l *Lab) RunIn(i int, f func() error) error { return l.hosts[i].runIn(f) }

// Command is like exec.CommandContext, but runs the program in host i. The command's PID is that of
// the named program. Closing the lab kills the command. To exit when the test process is killed,
// the program must watch its stdin or use Pdeathsig.
func (l *Lab) Command(ctx context.Context, i int, name string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithCancel(ctx)
	l.mu.Lock()
	l.cancels = append(l.cancels, cancel)
	l.mu.Unlock()
	return exec.CommandContext(ctx, "nsenter",
		append([]string{"--net=" + l.hosts[i].namespacePath(), "--", name}, args...)...)
}

// Dial returns a function that opens TCP connections from host i. Addresses must be numeric.
func (l *Lab) Dial(i int) func(ctx context.Context, address string) (net.Conn, error) {
	return func(ctx context.Context, address string) (conn net.Conn, err error) {
		if _, err := netip.ParseAddrPort(address); err != nil {
			return nil, fmt.Errorf("dial from host %d: %w", i, err)
		}
		dialErr := l.RunIn(i, func() error {
			conn, err = new(net.Dialer).DialContext(ctx, "tcp4", address)
			return err
		})
		return conn, dialErr
	}
}

// Listen listens for TCP connections in host i.
func (l *Lab) Listen(i int, address string) (listener net.Listener, err error) {
	err = l.RunIn(i, func() (err error) {
		ctx := context.Background() //nolint:forbidigo // the caller closes the listener
		listener, err = new(net.ListenConfig).Listen(ctx, "tcp4", address)
		return err
	})
	return listener, err
}

// Set configures one direction between two hosts. Packets in flight keep their arrival times,
// unless the link is cut.
func (l *Lab) Set(from, to int, config Link) {
	l.links[from][to].update(func(c *Link) { *c = config })
}

// Split cuts both directions between hosts on different sides. It leaves the links' other settings
// unchanged.
func (l *Lab) Split(sides ...[]int) {
	for i, side := range sides {
		for j, other := range sides {
			if i == j {
				continue
			}
			for _, from := range side {
				for _, to := range other {
					l.links[from][to].update(func(c *Link) { c.Cut = true })
				}
			}
		}
	}
}

// Heal removes all faults from all links.
func (l *Lab) Heal() {
	for from := range l.hosts {
		for to := range l.hosts {
			if from != to {
				l.Set(from, to, Link{})
			}
		}
	}
}

// LinkStats returns the counters of one direction between two hosts.
func (l *Lab) LinkStats(from, to int) Stats { return l.links[from][to].readStats() }

// Stats returns the sum of the counters of all links. Tests use it to verify that a fault had an
// effect.
func (l *Lab) Stats() Stats {
	var total Stats
	for from := range l.hosts {
		for to := range l.hosts {
			if from != to {
				total.add(l.LinkStats(from, to))
			}
		}
	}
	return total
}

// Reset terminates all TCP connections between two hosts by sending an RST to each side, bypassing
// link faults. A connection with data in flight may be left half-open.
func (l *Lab) Reset(a, b int) {
	resetConnections(l.hosts[a].address, l.hosts[b].address, l.links[a][b], l.links[b][a])
}
