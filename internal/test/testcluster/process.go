//go:build unix

package testcluster

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/prereq"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// nodeEnv names the environment variable that makes the test binary run as a node. Its value is a
// JSON-encoded processConfig.
const nodeEnv = "LOCKD_TEST_NODE"

// minFree is a free space threshold that is low enough for small test disks.
const minFree = 32 << 20

// processConfig is the configuration that is passed to a node process.
type processConfig struct {
	Name, Dir, Client, Raft, HTTP string
	Members                       []lockd.Member
}

// Main runs the tests or, in a child process, a node. A package that starts node processes or calls
// Binary must call Main from TestMain. The options modify the node's configuration in the child
// process.
func Main(m *testing.M, options ...func(*lockd.Config) error) {
	text, ok := os.LookupEnv(nodeEnv)
	if !ok {
		defer removeBinaries()
		m.Run()
		return
	}
	if err := runNode(text, options); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// runNode runs a node and prints "ready" when it is ready. It stops on SIGTERM, and exits when
// stdin is closed so that nodes do not outlive a crashed test.
func runNode(text string, options []func(*lockd.Config) error) error {
	var p processConfig
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		return err
	}
	runtime.GOMAXPROCS(runtime.NumCPU() + 2) // a blocking fsync occupies a thread
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}()
	config := lockd.Config{
		Name:           p.Name,
		DataDir:        p.Dir,
		MinFree:        minFree,
		Insecure:       true, // a placement may be a host of a network lab
		InitialCluster: p.Members,
		ListenClient:   p.Client,
		ListenRaft:     p.Raft,
		ListenHTTP:     p.HTTP,
		Logger:         slog.New(slog.NewTextHandler(os.Stderr, nil)),
		Ready:          func(lockd.Addresses) { fmt.Println("ready") },
	}
	for _, f := range options {
		if err := f(&config); err != nil {
			return err
		}
	}
	server, err := lockd.New(config)
	if err != nil {
		return err
	}
	return server.Run(ctx)
}

// A Process is a child process of a test. Its methods must be called from the test's goroutine.
type Process struct {
	t      testing.TB
	cmd    *exec.Cmd
	exited chan struct{}
	err    error // result of cmd.Wait; set before exited is closed
}

// StartProcess starts cmd. The caller must stop the process before the test ends. The standard
// error is appended to logFile, and so is the standard output unless cmd.Stdout is set.
func StartProcess(t testing.TB, cmd *exec.Cmd, logFile string) *Process {
	t.Helper()
	tier.NotQuick(t)
	log, err := os.OpenFile(logFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = log.Close() }() // the child has its own descriptor
	cmd.Stderr = log
	if cmd.Stdout == nil {
		cmd.Stdout = log
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := &Process{t: t, cmd: cmd, exited: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.exited)
	}()
	return p
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Running reports whether the process has not exited yet.
func (p *Process) Running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// Signal sends a signal to the process, unless it has already exited.
func (p *Process) Signal(s syscall.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.t.Fatal(err)
	}
}

// Kill sends SIGKILL to the process and waits for it to exit.
func (p *Process) Kill() {
	p.t.Helper()
	p.Signal(syscall.SIGKILL)
	<-p.exited
}

// Wait waits for the process to exit and returns its exit error. If the process does not exit in
// time, Wait kills it and fails the test.
func (p *Process) Wait() error {
	p.t.Helper()
	if !p.waitOrKill() {
		p.t.Fatalf("%s did not exit within %v", p.cmd, nodeTimeout)
	}
	return p.err
}

// Stop sends SIGTERM to the process and returns its exit error. It kills a process that does not
// exit in time.
func (p *Process) Stop() error {
	p.t.Helper()
	p.Signal(syscall.SIGTERM)
	if !p.waitOrKill() {
		return fmt.Errorf("process did not exit within %v of SIGTERM", nodeTimeout)
	}
	return p.err
}

// waitOrKill reports whether the process exited before it had to be killed.
func (p *Process) waitOrKill() bool {
	timeout := time.AfterFunc(nodeTimeout, func() { _ = p.cmd.Process.Kill() })
	<-p.exited
	return timeout.Stop()
}

// LogTail returns the end of a log file, or the error that occurred while reading it.
func LogTail(path string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	const maxBytes = 4000
	return string(b[max(0, len(b)-maxBytes):])
}

// Processes is a cluster whose nodes are child processes of the test binary. It is not safe for
// concurrent use.
type Processes struct {
	t     testing.TB
	nodes []*nodeProcess
}

type nodeProcess struct {
	*Process       // current or most recent process
	isDown    bool // set by Kill and Stop
	config    processConfig
	placement Placement
	startup   *startup
}

// A startup is the outcome of one start of a node.
type startup struct {
	done    chan struct{} // closed when the node is ready or has exited
	isReady bool          // set before done is closed
}

// Placement describes where a node process runs. The zero value uses loopback and a temporary
// directory.
type Placement struct {
	// Dir is the parent of the data directory.
	Dir string
	// Host is the node's IP address, on which ports 7400, 7401 and 7403 must be free. The default
	// is an unused loopback address.
	Host string
	// Log is the path of the log file, which is appended to across restarts.
	Log string
	// Command creates the node's command. The default is exec.CommandContext. It may pass extra
	// files, and add variables to the environment of os.Environ.
	Command func(ctx context.Context, name string, args ...string) *exec.Cmd
}

func (p Placement) withDefaults(t testing.TB) Placement {
	t.Helper()
	if p.Dir == "" {
		p.Dir = t.TempDir()
	}
	if p.Log == "" {
		p.Log = filepath.Join(t.TempDir(), "log")
	}
	if p.Host == "" {
		p.Host = ReserveLoopback(t)
	}
	if p.Command == nil {
		p.Command = exec.CommandContext
	}
	return p
}

func (p Placement) address(port string) string { return net.JoinHostPort(p.Host, port) }

// StartProcesses runs n node processes on loopback and waits until all are ready. Node i stores its
// data under dirs[i] if that is given, and otherwise in a temporary directory. The package's
// TestMain must call Main.
func StartProcesses(t testing.TB, n int, dirs ...string) *Processes {
	t.Helper()
	placements := make([]Placement, n)
	for i, dir := range dirs {
		placements[i].Dir = dir
	}
	return StartAt(t, placements)
}

// StartAt runs one node process per placement and waits until all are ready. The package's TestMain
// must call Main.
func StartAt(t testing.TB, placements []Placement) *Processes {
	t.Helper()
	c := &Processes{t: t}
	var members []lockd.Member
	for i, placement := range placements {
		placement = placement.withDefaults(t)
		p := &nodeProcess{placement: placement, config: processConfig{
			Name: fmt.Sprintf("n%d", i+1), Dir: filepath.Join(placement.Dir, "data"),
			Client: placement.address("7400"), Raft: placement.address("7401"), HTTP: placement.address("7403"),
		}}
		members = append(members, lockd.Member{Name: p.config.Name, Raft: p.config.Raft})
		c.nodes = append(c.nodes, p)
	}
	t.Cleanup(c.close)
	for i, p := range c.nodes {
		p.config.Members = members
		c.Run(i)
	}
	c.WaitReady()
	return c
}

// ReserveLoopback returns a loopback address for the test's exclusive use, which it claims by
// listening on a port that nodes do not use. Picking free ports instead would race with other tests
// on every start and restart. On Linux, all of 127.0.0.0/8 is available without setup. On a host
// that has only 127.0.0.1, such as macOS, the test ends as with [prereq.Missing].
func ReserveLoopback(t testing.TB) string {
	t.Helper()
	const maxAttempts = 100
	var err error
	for range maxAttempts {
		host := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
		var l net.Listener
		if l, err = new(net.ListenConfig).Listen(t.Context(), "tcp", net.JoinHostPort(host, "7399")); err == nil {
			t.Cleanup(func() { _ = l.Close() })
			return host
		}
	}
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		prereq.Missing(t, "this test needs all of 127.0.0.0/8 on the loopback interface, as on Linux")
	}
	t.Fatal(err)
	return ""
}

// Run starts node i, which must be down.
func (c *Processes) Run(i int) {
	c.t.Helper()
	p := c.nodes[i]
	text, err := json.Marshal(p.config)
	if err != nil {
		c.t.Fatal(err)
	}
	cmd := p.placement.Command(context.WithoutCancel(c.t.Context()), os.Args[0])
	cmd.Env = append(cmd.Environ(), nodeEnv+"="+string(text))
	if _, err := cmd.StdinPipe(); err != nil { // stays open until the node or this process exits
		c.t.Fatal(err)
	}
	out, childOut, err := os.Pipe()
	if err != nil {
		c.t.Fatal(err)
	}
	defer func() { _ = childOut.Close() }() // the child has its own descriptor
	cmd.Stdout = childOut
	p.startup = &startup{done: make(chan struct{})}
	go p.startup.watch(out)
	p.Process, p.isDown = StartProcess(c.t, cmd, p.placement.Log), false
}

// watch waits for the node to print "ready". It closes out after the node has exited.
func (s *startup) watch(out io.ReadCloser) {
	line, _ := bufio.NewReader(out).ReadString('\n')
	s.isReady = line == "ready\n"
	close(s.done)
	_, _ = io.Copy(io.Discard, out)
	_ = out.Close()
}

// WaitReady waits until all running nodes are ready.
func (c *Processes) WaitReady() {
	c.t.Helper()
	timeout := time.NewTimer(nodeTimeout)
	defer timeout.Stop()
	for i, p := range c.nodes {
		if p.isDown {
			continue
		}
		select {
		case <-p.startup.done:
			if !p.startup.isReady {
				c.t.Fatalf("node %s exited before it was ready\n%s", p.config.Name, c.Log(i))
			}
		case <-timeout.C:
			c.t.Fatalf("node %s is not ready after %v\n%s", p.config.Name, nodeTimeout, c.Log(i))
		}
	}
}

// Kill sends SIGKILL to all the given nodes, and then waits for them to exit.
func (c *Processes) Kill(nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		c.Signal(i, syscall.SIGKILL)
	}
	for _, i := range nodes {
		c.nodes[i].Kill()
		c.nodes[i].isDown = true
	}
}

// Stop shuts node i down gracefully and returns its exit error. It kills a node that does not exit
// in time.
func (c *Processes) Stop(i int) error {
	c.t.Helper()
	c.nodes[i].isDown = true
	return c.nodes[i].Stop()
}

// Running reports whether node i is running.
func (c *Processes) Running(i int) bool { return c.nodes[i].Running() }

// Ready returns a channel that is closed when node i is ready or has exited. The node must have
// been started.
func (c *Processes) Ready(i int) <-chan struct{} { return c.nodes[i].startup.done }

// Exited returns a channel that is closed when node i exits for any reason. Stop then returns its
// exit error. The node must have been started.
func (c *Processes) Exited(i int) <-chan struct{} { return c.nodes[i].exited }

// PID returns the process ID of node i, which must be running.
func (c *Processes) PID(i int) int { return c.nodes[i].PID() }

// Signal sends a signal to node i, unless it has already exited. Use SIGSTOP and SIGCONT to pause
// and resume a node.
func (c *Processes) Signal(i int, s syscall.Signal) {
	c.t.Helper()
	c.nodes[i].Signal(s)
}

// Addresses returns the listen addresses of node i.
func (c *Processes) Addresses(i int) lockd.Addresses {
	p := c.nodes[i].config
	return lockd.Addresses{Client: p.Client, Raft: p.Raft, HTTP: p.HTTP}
}

// Endpoints returns the client addresses of all nodes.
func (c *Processes) Endpoints() []string {
	var endpoints []string
	for i := range c.nodes {
		endpoints = append(endpoints, c.Addresses(i).Client)
	}
	return endpoints
}

// Log returns the end of node i's log.
func (c *Processes) Log(i int) string { return LogTail(c.nodes[i].placement.Log) }

func (c *Processes) close() {
	for _, p := range c.nodes {
		if p.Process != nil {
			p.Signal(syscall.SIGCONT)
			p.Kill()
		}
	}
}
