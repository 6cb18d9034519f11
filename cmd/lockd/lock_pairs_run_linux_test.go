package main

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

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd"
)

// pairNode is the node that all cases of TestOptionPairs share. It is reached through a proxy that
// records lock requests, for options whose effect would take seconds to observe.
type pairNode struct {
	endpoint string
	client   *client.Client
	requests sync.Map // the last wire.Acquire, by its first name
	names    atomic.Int64
}

func newPairNode(t *testing.T) *pairNode {
	t.Helper()
	proxy, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n := &pairNode{endpoint: proxy.Addr().String()}
	node := server(t, func(_ int, c *lockd.Config) { c.AdvertiseClient = n.endpoint })
	var all sync.WaitGroup
	all.Go(func() {
		for conn, err := proxy.Accept(); err == nil; conn, err = proxy.Accept() {
			all.Go(func() { n.record(conn, node) })
		}
	})
	t.Cleanup(func() {
		_ = proxy.Close()
		all.Wait()
	})
	n.client = holder(t, n.endpoint)
	awaitNewestVersion(t, n.client, node)
	return n
}

// record proxies one connection until either side closes it.
func (n *pairNode) record(near net.Conn, node string) {
	defer func() { _ = near.Close() }()
	far, err := new(net.Dialer).DialContext(context.Background(), "tcp", node)
	if err != nil {
		return
	}
	var responses sync.WaitGroup
	responses.Go(func() {
		_, _ = io.Copy(near, far)
		_ = near.Close()
	})
	for r := wire.NewReader(io.TeeReader(near, far), wire.FrameMax); err == nil; {
		var m wire.Message
		m, err = r.Read()
		if a, ok := m.(*wire.Acquire); ok {
			n.requests.Store(a.Names[0], *a)
		}
	}
	_ = far.Close()
	responses.Wait()
}

// pairCase is one combination of options.
type pairCase struct {
	t       *testing.T
	node    *pairNode
	verb    string
	pair    []string
	command bool // the arguments end with -- COMMAND
}

// options returns the pair and the options that it needs.
func (c *pairCase) options() []string {
	all := slices.Clone(c.pair)
	for _, option := range c.pair {
		if needs := optionRows()[option].needs; needs != "" && !slices.Contains(all, needs) {
			all = append(all, needs)
		}
	}
	return all
}

// has reports whether the case uses an option or pseudo-option.
func (c *pairCase) has(option string) bool {
	switch option {
	case withCommand:
		return c.command
	case withoutCommand:
		return !c.command && !c.has("command") && !c.has("for")
	}
	return slices.Contains(c.options(), option)
}

func (c *pairCase) newName() string { return fmt.Sprint("pair/", c.node.names.Add(1)) }

// arguments returns the command line. The extra flags take precedence.
func (c *pairCase) arguments(name, script string, pid int, extra ...string) []string {
	args := []string{"-e", c.node.endpoint, "--timeout", patience.String(), c.verb, name}
	for _, option := range c.options() {
		args = append(args, strings.Fields(optionRows()[option].args)...)
		switch option {
		case "all":
			args = append(args, name+"/second")
		case "for":
			args = append(args, "--for", strconv.Itoa(pid))
		case "command":
			args = append(args, "-c", script)
		}
	}
	if args = append(args, extra...); c.command {
		args = append(args, "--", "/bin/sh", "-c", script)
	}
	return args
}

// pairScript records that it has started, and runs until the gate opens.
const pairScript = `echo "slot $LOCKD_SLOT" >"$dir/started"; read go <"$dir/pipe"`

// pairRun is one run of lockd.
type pairRun struct {
	*pairCase
	name, dir string
	out, err  *said
	token     io.Writer // with --for: the process reads its token from here
	wait      func() int
	finish    func() // lets the script exit and waits for lockd
}

// start runs lockd in this process, except with --for, which has to start the program again.
func (c *pairCase) start(name, script string, extra ...string) *pairRun {
	t := c.t
	path := pipetest.Mkfifo(t)
	r := &pairRun{pairCase: c, name: name, dir: filepath.Dir(path), out: &said{}, err: &said{}}
	gate, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	script = "dir='" + r.dir + "'; " + script
	ctx, cancel := context.WithCancel(t.Context())
	if c.has("for") {
		r.startFor(script, extra)
	} else {
		exited := make(chan struct{})
		var code int
		go func() {
			defer close(exited)
			code = newProgram(os.Stdin, r.out, r.err).run(ctx, c.arguments(name, script, 0, extra...))
		}()
		r.wait = func() int { closed(t, exited); return code }
	}
	r.finish = sync.OnceFunc(func() {
		cancel()
		_, _ = gate.WriteString("go\ngo\ngo\n") // elect may have started the command again
		r.wait()
		_ = gate.Close()
	})
	t.Cleanup(r.finish)
	return r
}

// startFor starts the script as an independent process and lockd with --for.
func (r *pairRun) startFor(script string, extra []string) {
	target := &process{t: r.t, ended: make(chan struct{})}
	script = "read LOCKD_TOKEN; export LOCKD_TOKEN; " + script
	target.Cmd = exec.CommandContext(context.Background(), "/bin/sh", "-c", script)
	var err error
	if r.token, err = target.StdinPipe(); err != nil {
		r.t.Fatal(err)
	}
	p := command(r.t, r.node.endpoint, r.arguments(r.name, "", target.start().Process.Pid, extra...)...).start()
	r.out, r.err, r.wait = &p.out, &p.err, p.code // it returns when the keeper has closed standard error
}

// closed waits until a channel is closed.
func closed(t *testing.T, c <-chan struct{}) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	select {
	case <-c:
	case <-ctx.Done():
		t.Fatal("lockd does not exit")
	}
}

// expect waits for a message on standard error.
func (r *pairRun) expect(message string) {
	r.t.Helper()
	until(r.t, "lockd prints "+message, func() bool { return strings.Contains(r.err.String(), message) })
}

// started returns the line that the script wrote, or "" if it has not started.
func (r *pairRun) started() string {
	text, _ := os.ReadFile(filepath.Join(r.dir, "started"))
	return string(text)
}

// granted waits until lockd holds the lock and the script, if any, has started.
func (r *pairRun) granted() client.Holder {
	r.t.Helper()
	if r.has(withoutCommand) || r.has("for") {
		until(r.t, "lockd prints the grant", func() bool { return r.out.String() != "" })
	}
	if r.has("for") {
		fmt.Fprint(r.token, r.out.String())
	}
	if !r.has(withoutCommand) {
		until(r.t, "the script has started", func() bool { return r.started() != "" })
	}
	info, err := r.node.client.Get(r.t.Context(), r.name)
	if err != nil || len(info.Holders) != 1 {
		r.t.Fatalf("%+v, %v; lockd printed %s", info, err, r.err.String())
	}
	return info.Holders[0]
}

// pairHold is everything observable about an uncontended run.
type pairHold struct {
	lock           client.LockInfo
	holder         client.Holder
	session        client.SessionInfo
	request        wire.Acquire
	started        string // what the command recorded, "" if lockd started none
	stdout         string
	takenAfterExit bool
}

// hold acquires a free lock, observes it and lets lockd exit.
func (c *pairCase) hold() *pairHold {
	t, cl := c.t, c.node.client
	r := c.start(c.newName(), pairScript)
	h := &pairHold{holder: r.granted(), stdout: r.out.String()}
	if !c.has("for") {
		h.started = strings.TrimSpace(r.started())
	}
	var lockErr, sessionErr error
	h.lock, lockErr = cl.Get(t.Context(), r.name)
	h.session, sessionErr = cl.SessionInfo(t.Context(), h.holder.Session)
	if err := errors.Join(lockErr, sessionErr); err != nil {
		t.Fatal(err)
	}
	until(t, "the request is recorded", func() bool {
		request, ok := c.node.requests.Load(r.name)
		h.request, _ = request.(wire.Acquire)
		return ok
	})
	r.finish()
	if code := r.wait(); code != 0 {
		t.Errorf("code %d, %s", code, r.err.String())
	}
	_, err := cl.TryLock(t.Context(), r.name, c.everySlot()...)
	if h.takenAfterExit = errors.Is(err, client.ErrNotAcquired); h.takenAfterExit && !c.has("at-least") {
		t.Error("the lock is still taken after lockd has exited")
	}
	return h
}
