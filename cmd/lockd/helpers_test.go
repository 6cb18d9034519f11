//go:build unix

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/lockd/locktable"
)

// testTimeout is the maximum time that a test waits for an expected event.
const testTimeout = 30 * time.Second

// startServer starts a single in-memory node and returns its client address.
func startServer(t *testing.T, options ...func(i int, c *lockd.Config)) string {
	t.Helper()
	return testcluster.Start(t, 1, append(options, func(_ int, c *lockd.Config) {
		c.DataDir, c.Memory = "", true
	})...).Addresses(0).Client
}

// A process is a subprocess of a test, usually lockd.
type process struct {
	*exec.Cmd
	t              *testing.T
	stdout, stderr syncBuffer
	exited         chan struct{}
}

// A syncBuffer is a buffer that is safe for concurrent use.
type syncBuffer struct {
	mu  sync.Mutex // guards buf
	buf bytes.Buffer
}

// Write implements io.Writer.
func (s *syncBuffer) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.buf.Write(b)
}

// String returns the data written so far.
func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.buf.String()
}

// newProcess returns an unstarted lockd process with the given endpoint and arguments.
func newProcess(t *testing.T, endpoint string, args ...string) *process {
	t.Helper()
	p := &process{t: t, exited: make(chan struct{})}
	p.Cmd = exec.CommandContext(context.WithoutCancel(t.Context()), os.Args[0], args...)
	p.Env = append(os.Environ(), envRunMain+"=1", "LOCKD_ENDPOINTS="+endpoint)
	p.Stdout, p.Stderr = &p.stdout, &p.stderr
	return p
}

// start starts the process. It is killed when the test ends.
func (p *process) start() *process {
	p.t.Helper()
	if err := p.Start(); err != nil {
		p.t.Fatal(err)
	}
	go func() {
		defer close(p.exited)
		_ = p.Wait() // exitCode reads the result from ProcessState
	}()
	p.t.Cleanup(func() {
		_ = p.Process.Kill()
		<-p.exited
	})
	return p
}

// exitCode waits for the process to exit and returns its exit code. Like a shell, it returns 128
// plus the signal number if the process was killed by a signal.
func (p *process) exitCode() int {
	p.t.Helper()
	select {
	case <-p.exited:
	case <-time.After(testTimeout):
		p.t.Fatalf("timed out waiting for %v to exit; stderr: %s", p.Args[1:], p.stderr.String())
	}
	if status, ok := p.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return exit.SignalBase + int(status.Signal())
	}
	return p.ProcessState.ExitCode()
}

func (p *process) signal(s os.Signal) {
	p.t.Helper()
	if err := p.Process.Signal(s); err != nil {
		p.t.Error(err)
	}
}

// runSubprocess runs lockd as a subprocess and waits for it to exit.
func runSubprocess(t *testing.T, endpoint string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	p := newProcess(t, endpoint, args...).start()
	code = p.exitCode()
	return p.stdout.String(), p.stderr.String(), code
}

// withPipe creates a named pipe, passes its path to the process as $PIPE, and returns the lines
// written to it. Scripts open it with openPipe.
func (p *process) withPipe() <-chan string {
	name, lines := pipetest.Listen(p.t)
	p.Env = append(p.Env, "PIPE="+name)
	return lines
}

// openPipe is a script prefix that opens the pipe from withPipe as file descriptor 3.
const openPipe = `exec 3>"$PIPE"; `

// waitFor polls cond until it returns true, and fails the test after testTimeout.
func waitFor(t *testing.T, description string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	timeout := time.After(testTimeout)
	for !cond() {
		select {
		case <-tick.C:
		case <-timeout:
			t.Fatalf("timed out waiting for %s after %v", description, testTimeout)
		}
	}
}

// newTestClient returns a client with the identity "the-test". It is closed when the test ends.
func newTestClient(t *testing.T, endpoint string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Endpoints: []string{endpoint}, Identity: "the-test"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		if err := c.Close(ctx); err != nil {
			t.Log(err) // the test may have stopped the server
		}
	})
	return c
}

func mustLock(t *testing.T, c *client.Client, name string, options ...client.Option) *client.Lock {
	t.Helper()
	l, err := c.TryLock(t.Context(), name, options...)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// lockCounts returns the number of waiters and holders of a lock.
func lockCounts(t *testing.T, c *client.Client, name string) (waiters, holders int) {
	t.Helper()
	info, err := c.Get(t.Context(), name)
	if errors.Is(err, client.ErrNotFound) {
		return 0, 0
	}
	if err != nil {
		t.Fatal(err)
	}
	return info.Waiting, info.Held
}

// A partitionProxy is a TCP proxy between a client and a node. While it is partitioned, it keeps
// its connections open and discards all data, like a network that drops every packet.
type partitionProxy struct {
	net.Listener
	target      string
	partitioned atomic.Bool
}

// newPartitionProxy returns a proxy that listens but does not accept connections until start is
// called.
func newPartitionProxy(t *testing.T) *partitionProxy {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return &partitionProxy{Listener: l}
}

// start forwards connections to target until the test ends.
func (p *partitionProxy) start(t *testing.T, target string) {
	p.target = target
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			conn, err := p.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { p.forward(t, conn) })
		}
	})
	t.Cleanup(func() {
		_ = p.Close()
		wg.Wait()
	})
}

// partition discards all data in both directions until heal is called.
func (p *partitionProxy) partition() { p.partitioned.Store(true) }
func (p *partitionProxy) heal()      { p.partitioned.Store(false) }

func (p *partitionProxy) forward(t *testing.T, clientConn net.Conn) {
	defer func() { _ = clientConn.Close() }()
	nodeConn, err := new(net.Dialer).DialContext(t.Context(), "tcp", p.target)
	if err != nil {
		return
	}
	defer func() { _ = nodeConn.Close() }()
	var wg sync.WaitGroup
	defer wg.Wait()
	done := make(chan struct{}, 2)
	copyData := func(dst io.Writer, src io.Reader) {
		b := make([]byte, 4096)
		for {
			n, err := src.Read(b)
			if err != nil {
				break
			}
			if p.partitioned.Load() {
				continue // drop the data
			}
			if _, err := dst.Write(b[:n]); err != nil {
				break
			}
		}
		done <- struct{}{}
	}
	wg.Go(func() { copyData(nodeConn, clientConn) })
	wg.Go(func() { copyData(clientConn, nodeConn) })
	select {
	case <-done:
	case <-t.Context().Done():
	}
	_ = clientConn.Close()
	_ = nodeConn.Close()
}

// checkJSONKeys checks that text is a JSON object, or a non-empty array of objects, with exactly
// the given keys.
func checkJSONKeys(t *testing.T, text string, keys ...string) {
	t.Helper()
	var objects []map[string]any
	if strings.HasPrefix(text, "[") {
		if err := json.Unmarshal([]byte(text), &objects); err != nil {
			t.Errorf("decode JSON array: %v\n%s", err, text)
		}
	} else {
		var object map[string]any
		if err := json.Unmarshal([]byte(text), &object); err != nil {
			t.Errorf("decode JSON object: %v\n%s", err, text)
		}
		objects = append(objects, object)
	}
	if len(objects) == 0 {
		t.Errorf("got an empty array, want objects with keys %v", keys)
	}
	for _, o := range objects {
		if got := slices.Sorted(maps.Keys(o)); !slices.Equal(got, slices.Sorted(slices.Values(keys))) {
			t.Errorf("got keys %v, want %v in %s", got, keys, text)
		}
	}
}

// loopForever is a script that prints "ready" to the pipe and never exits. Its sleeps are short,
// because the shell runs signal traps only between commands.
const loopForever = `echo ready >&3; while :; do sleep 0.05; done`

// startServerAndClient starts a node, waits until it has the latest cluster version, and returns
// its address and a client.
func startServerAndClient(t *testing.T) (endpoint string, c *client.Client) {
	t.Helper()
	endpoint = startServer(t)
	c = newTestClient(t, endpoint)
	waitForLatestVersion(t, c, endpoint)
	return endpoint, c
}

// waitForLatestVersion waits until a node has the latest cluster version.
func waitForLatestVersion(t *testing.T, c *client.Client, endpoint string) {
	t.Helper()
	waitFor(t, "the latest cluster version", func() bool {
		s, err := c.Status(t.Context(), endpoint)
		return err == nil && s.ClusterVersion == locktable.MaxVersion
	})
}

// breakHolder breaks the first hold of a lock.
func breakHolder(t *testing.T, c *client.Client, name string, o client.BreakOptions) {
	t.Helper()
	info, err := c.Get(t.Context(), name)
	if err != nil || len(info.Holders) == 0 {
		t.Fatalf("Get(%q) = %+v, %v; want a holder", name, info, err)
	}
	if err := c.Break(t.Context(), name, info.Holders[0].Token, o); err != nil {
		t.Fatal(err)
	}
}

// expectLine fails the test unless the next line is want.
func expectLine(t *testing.T, lines <-chan string, want string) {
	t.Helper()
	if got := pipetest.ReadLine(t, lines); got != want {
		t.Fatalf("the command printed %q, want %q", got, want)
	}
}

// skipIfShort skips a test that starts many subprocesses if -short is set.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipping in short mode: each subprocess takes half a second to start with the race detector")
	}
}
