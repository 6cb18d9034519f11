//go:build unix

package endurance

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/lockd"
)

const (
	// busyDirEnv names the directory in which each node records its stalls. Setting it enables
	// configureBusy.
	busyDirEnv = "LOCKD_BUSY_DIR"
	// busyKeyEnv contains the gossip key.
	busyKeyEnv = "LOCKD_BUSY_KEY"

	busyGoroutines = 4 // CPU-bound goroutines per node
	minStall       = 100 * time.Millisecond
)

// configureBusy enables gossip and metrics on a node if busyDirEnv is set. It also starts the stall
// probes, and goroutines that compete with the node for CPU time and memory.
func configureBusy(c *lockd.Config) error {
	dir := os.Getenv(busyDirEnv)
	if dir == "" {
		return nil
	}
	for _, m := range c.InitialCluster {
		host, _, err := net.SplitHostPort(m.Raft)
		if err != nil {
			return err
		}
		c.Join = append(c.Join, net.JoinHostPort(host, "7402"))
		echoAddr := net.JoinHostPort(host, "7404")
		if m.Name != c.Name {
			f, err := appendTo(filepath.Join(dir, c.Name+" to "+m.Name))
			if err != nil {
				return err
			}
			go probePeer(echoAddr, f)
			continue
		}
		c.ListenGossip = net.JoinHostPort(host, "7402")
		l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", echoAddr)
		if err != nil {
			return err
		}
		go serveEcho(l)
	}
	c.GossipKey = os.Getenv(busyKeyEnv)
	providers := telemetry.Setup(context.Background(), telemetry.Options{Service: "lockd", Instance: c.Name})
	c.MeterProvider, c.Metrics = providers.MeterProvider, providers.Metrics
	f, err := appendTo(filepath.Join(dir, c.Name))
	if err != nil {
		return err
	}
	go probeScheduler(f)
	for range busyGoroutines {
		go allocateForever()
	}
	return nil
}

func appendTo(name string) (*os.File, error) {
	return os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
}

// serveEcho runs a TCP echo server.
func serveEcho(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		// The wrappers disable splice, so that the data passes through this process instead of
		// staying in the kernel.
		go func() { _, _ = io.Copy(struct{ io.Writer }{c}, struct{ io.Reader }{c}) }()
	}
}

// probePeer sends echo requests to another node and records slow round trips in f. This detects a
// stall at either end, whatever its cause.
func probePeer(address string, f *os.File) {
	tick := time.NewTicker(20 * time.Millisecond)
	var c net.Conn
	b := make([]byte, 1)
	for range tick.C {
		var err error
		if c == nil {
			if c, err = new(net.Dialer).DialContext(context.Background(), "tcp", address); err != nil {
				c = nil // the peer has not started yet
				continue
			}
		}
		sent := time.Now()
		if _, err = c.Write(b); err == nil {
			_, err = io.ReadFull(c, b)
		}
		if err != nil {
			_ = c.Close()
			c = nil
		}
		if rtt := time.Since(sent); rtt >= minStall {
			// Ignore a write error, which at worst leaves a stall unrecorded.
			_, _ = fmt.Fprintf(f, "%d %d\n", sent.UnixNano(), rtt)
		}
	}
}

// allocationSink forces the allocations of allocateForever onto the heap.
var allocationSink atomic.Pointer[[]byte]

// allocateForever consumes CPU time and memory. It never returns.
func allocateForever() {
	for live := make([][]byte, 0, 1024); ; {
		b := make([]byte, 4096)
		allocationSink.Store(&b)
		if live = append(live, b); len(live) == cap(live) {
			live = live[:0]
		}
	}
}

// probeScheduler records in f whenever a goroutine that should run every 10 ms is delayed, for
// example by CPU starvation, garbage collection or SIGSTOP.
func probeScheduler(f *os.File) {
	const interval = 10 * time.Millisecond
	tick := time.NewTicker(interval)
	for last := time.Now(); ; {
		<-tick.C
		now := time.Now()
		if delay := now.Sub(last) - interval; delay >= minStall {
			// Ignore a write error, which at worst leaves a stall unrecorded.
			_, _ = fmt.Fprintf(f, "%d %d\n", last.UnixNano(), delay)
		}
		last = now
	}
}

// A stall is a period in which a process did not run, or waited for another node or for its disk.
type stall struct {
	source     string
	start, end time.Time
}

func (s stall) duration() time.Duration { return s.end.Sub(s.start) }

func (s stall) String() string {
	return fmt.Sprintf("%s stalled for %v at %s",
		s.source, s.duration().Round(time.Millisecond), s.start.UTC().Format("15:04:05.000"))
}

// readStalls returns the stalls that the probes recorded in dir.
func readStalls(t *testing.T, dir string) (stalls []stall) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		f, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		for lines := bufio.NewScanner(f); lines.Scan(); {
			var startNanos, duration int64
			if _, err := fmt.Sscan(lines.Text(), &startNanos, &duration); err != nil &&
				strings.Count(lines.Text(), " ") == 1 {
				t.Fatal(err)
			}
			start := time.Unix(0, startNanos)
			stalls = append(stalls, stall{filepath.Base(name), start, start.Add(time.Duration(duration))})
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	return stalls
}
