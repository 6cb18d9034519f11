package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd"
)

// pairNode is the node that all cases of TestOptionPairs share. A proxy in front of the node
// records acquire requests. If the effect of an option would take seconds to observe, the test
// checks the recorded request instead.
type pairNode struct {
	endpoint    string
	client      *client.Client
	requests    sync.Map // latest wire.Acquire, keyed by first lock name
	nameCounter atomic.Int64
}

func newPairNode(t *testing.T) *pairNode {
	t.Helper()
	proxy, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n := &pairNode{endpoint: proxy.Addr().String()}
	nodeAddr := clitest.StartServer(t, func(_ int, c *lockd.Config) { c.AdvertiseClient = n.endpoint })
	var wg sync.WaitGroup
	wg.Go(func() {
		for conn, err := proxy.Accept(); err == nil; conn, err = proxy.Accept() {
			wg.Go(func() { n.record(conn, nodeAddr) })
		}
	})
	t.Cleanup(func() {
		_ = proxy.Close()
		wg.Wait()
	})
	n.client = clitest.NewClient(t, n.endpoint)
	return n
}

// record proxies one connection and stores its acquire requests, until either side closes it.
func (n *pairNode) record(clientConn net.Conn, nodeAddr string) {
	defer func() { _ = clientConn.Close() }()
	nodeConn, err := new(net.Dialer).DialContext(context.Background(), "tcp", nodeAddr)
	if err != nil {
		return
	}
	var responses sync.WaitGroup
	responses.Go(func() {
		_, _ = io.Copy(clientConn, nodeConn)
		_ = clientConn.Close()
	})
	for r := wire.NewReader(io.TeeReader(clientConn, nodeConn), wire.MaxFrameSize); err == nil; {
		var m wire.Message
		m, err = r.Read()
		if a, ok := m.(*wire.Acquire); ok {
			n.requests.Store(a.Names[0], *a)
		}
	}
	_ = nodeConn.Close()
	responses.Wait()
}

// pairCase is one test case: a lockd subcommand with a pair of options.
type pairCase struct {
	t          *testing.T
	node       *pairNode
	subcommand string
	pair       []string
	hasCommand bool // the arguments end with -- COMMAND
}

// options returns the pair of options, plus any options that they require.
func (c *pairCase) options() []string {
	options := slices.Clone(c.pair)
	for _, option := range c.pair {
		if required := optionSpecs()[option].requiredOption; required != "" && !slices.Contains(options, required) {
			options = append(options, required)
		}
	}
	return options
}

// has reports whether the case uses an option. It also accepts withCommand and withoutCommand.
func (c *pairCase) has(option string) bool {
	switch option {
	case withCommand:
		return c.hasCommand
	case withoutCommand:
		return !c.hasCommand && !c.has("command") && !c.has("for")
	}
	return slices.Contains(c.options(), option)
}

// newName returns the name of a new lock. With --any, that is the only item of a new pool.
func (c *pairCase) newName() string {
	name := fmt.Sprint("pair/", c.node.nameCounter.Add(1))
	if !c.has("any") {
		return name
	}
	setPool(c.t, c.node.client, name, client.PoolConfig{Count: 1})
	return name + "/0"
}

// requestedName returns the name with which lockd requests a lock.
func (c *pairCase) requestedName(name string) string { return strings.TrimSuffix(name, "/0") }

// arguments returns the command line for the named lock. The extra flags follow the case's own
// options, and therefore override them.
func (c *pairCase) arguments(name, script string, pid int, extra ...string) []string {
	args := []string{"-e", c.node.endpoint, "--timeout", clitest.Timeout.String(), c.subcommand, c.requestedName(name)}
	for _, option := range c.options() {
		args = append(args, strings.Fields(optionSpecs()[option].args)...)
		switch option {
		case "all":
			args = append(args, name+"/second")
		case "every":
			args = append(args, "--every", distantSchedule())
		case "for":
			args = append(args, "--for", strconv.Itoa(pid))
		case "command":
			args = append(args, "-c", script)
		}
	}
	if args = append(args, extra...); c.hasCommand {
		args = append(args, "--", "/bin/sh", "-c", script)
	}
	return args
}

// pairScript writes a marker file and then blocks until a line is written to the named pipe.
const pairScript = `echo "slot $LOCKD_SLOT" >"$dir/started"; read go <"$dir/pipe"`

// pairRun is one run of lockd.
type pairRun struct {
	*pairCase
	name, dir      string
	stdout, stderr *clitest.SyncBuffer
	scriptStdin    io.Writer  // set only with --for; receives the token
	wait           func() int // waits for lockd and returns its exit code
	finish         func()     // lets the script exit and waits for lockd
}

// start runs lockd in this process. With --for it uses a subprocess, because lockd re-executes
// itself.
func (c *pairCase) start(name, script string, extra ...string) *pairRun {
	t := c.t
	path := pipetest.Mkfifo(t)
	r := &pairRun{pairCase: c, name: name, dir: filepath.Dir(path)}
	r.stdout, r.stderr = new(clitest.SyncBuffer), new(clitest.SyncBuffer)
	gate, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	script = "dir='" + r.dir + "'; " + script
	ctx, cancel := context.WithCancel(t.Context())
	if c.has("for") {
		r.startWithForFlag(script, extra)
	} else {
		exited := make(chan struct{})
		p := command.NewProgram(commands, os.Stdin, r.stdout, r.stderr)
		var code int
		go func() {
			defer close(exited)
			code = p.Run(ctx, c.arguments(name, script, 0, extra...))
		}()
		r.wait = func() int { waitForExit(t, exited); return code }
	}
	r.finish = sync.OnceFunc(func() {
		cancel()
		// Write several lines, because elect may have restarted the script.
		_, _ = gate.WriteString("go\ngo\ngo\n")
		r.wait()
		_ = gate.Close()
	})
	t.Cleanup(r.finish)
	return r
}

// startWithForFlag starts the script as an independent process, and then starts lockd with --for
// and the script's PID.
func (r *pairRun) startWithForFlag(script string, extra []string) {
	script = "read LOCKD_TOKEN; export LOCKD_TOKEN; " + script
	target := clitest.Wrap(r.t, exec.CommandContext(context.Background(), "/bin/sh", "-c", script))
	var err error
	if r.scriptStdin, err = target.StdinPipe(); err != nil {
		r.t.Fatal(err)
	}
	p := clitest.NewProcess(r.t, r.node.endpoint,
		r.arguments(r.name, "", target.Start().Process.Pid, extra...)...).Start()
	// r.wait returns once lockd's background process has closed standard error.
	r.stdout, r.stderr, r.wait = &p.OutBuf, &p.ErrBuf, p.ExitCode
}

// waitForExit waits until the channel is closed.
func waitForExit(t *testing.T, c <-chan struct{}) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), clitest.Timeout)
	defer cancel()
	select {
	case <-c:
	case <-ctx.Done():
		t.Fatal("timed out waiting for lockd to exit")
	}
}

// waitForStderr waits for a message on standard error.
func (r *pairRun) waitForStderr(message string) {
	r.t.Helper()
	clitest.WaitFor(r.t, "lockd to print "+message, func() bool { return strings.Contains(r.stderr.String(), message) })
}

// readMarker returns the line that the script wrote to its marker file, or "" if the script has not
// started.
func (r *pairRun) readMarker() string {
	text, _ := os.ReadFile(filepath.Join(r.dir, "started"))
	return string(text)
}

// waitForGrant waits until lockd holds the lock and the script, if any, has started.
func (r *pairRun) waitForGrant() client.Holder {
	r.t.Helper()
	if r.has(withoutCommand) || r.has("for") {
		clitest.WaitFor(r.t, "lockd to print the grant", func() bool { return r.stdout.String() != "" })
	}
	if r.has("for") {
		fmt.Fprint(r.scriptStdin, r.stdout.String())
	}
	if !r.has(withoutCommand) {
		clitest.WaitFor(r.t, "the script to start", func() bool { return r.readMarker() != "" })
	}
	info, err := r.node.client.Get(r.t.Context(), r.name)
	if err != nil || len(info.Holders) != 1 {
		r.t.Fatalf("Get() = %+v, %v; want one holder; stderr: %s", info, err, r.stderr.String())
	}
	return info.Holders[0]
}

// holdObservation is the state that a test observes while lockd holds an uncontended lock.
type holdObservation struct {
	lock         client.LockInfo
	holder       client.Holder
	session      client.SessionInfo
	request      wire.Acquire
	marker       string // content of the marker file; empty without a command
	stdout       string
	blocksRepeat bool // the lock stays held after the exit, or the job's next run is skipped
}

// observeHold acquires a free lock, records its state and lets lockd exit.
func (c *pairCase) observeHold() *holdObservation {
	t, cl := c.t, c.node.client
	r := c.start(c.newName(), pairScript)
	h := &holdObservation{holder: r.waitForGrant(), stdout: r.stdout.String()}
	if !c.has("for") {
		h.marker = strings.TrimSpace(r.readMarker())
	}
	var lockErr, sessionErr error
	h.lock, lockErr = cl.Get(t.Context(), r.name)
	h.session, sessionErr = cl.SessionInfo(t.Context(), h.holder.Session)
	if err := errors.Join(lockErr, sessionErr); err != nil {
		t.Fatal(err)
	}
	clitest.WaitFor(t, "the proxy to record the request", func() bool {
		request, ok := c.node.requests.Load(c.requestedName(r.name))
		h.request, _ = request.(wire.Acquire)
		return ok
	})
	r.finish()
	if code := r.wait(); code != 0 {
		t.Errorf("got exit code %d (want 0), stderr: %s", code, r.stderr.String())
	}
	options := c.conflictingOptions()
	if c.has("at-least") && c.isRun(c.has("try")) {
		options = append(options, client.AtLeast(time.Hour), client.StartedAt(time.Now()))
	}
	_, err := cl.TryLock(t.Context(), r.name, options...)
	if h.blocksRepeat = errors.Is(err, client.ErrNotAcquired); h.blocksRepeat && !c.has("at-least") {
		t.Error("lock is still held after lockd exited")
	}
	return h
}
