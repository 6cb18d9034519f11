package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// node is one "lockd serve" process.
type node struct {
	name               string
	client, raft, http string   // listen addresses
	proc               *process // nil until the node is started, and after killNode
}

// process is a child process that is reaped as soon as it exits.
type process struct {
	*os.Process
	exited chan struct{} // closed when the process has exited
	err    error         // the exit status; valid once exited is closed
}

// hasExited reports whether the process has exited.
func (p *process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// cluster is a set of nodes on the loopback interface.
type cluster struct {
	binary, dir string
	nodes       []*node
}

// newCluster returns a cluster of size nodes on free ports. It does not start them.
func newCluster(binary, dir string, size int) (*cluster, error) {
	addresses, err := freeAddresses(3*size, randomPort)
	if err != nil {
		return nil, err
	}
	c := &cluster{binary: binary, dir: dir}
	for i := range size {
		a := addresses[3*i:]
		c.nodes = append(c.nodes, &node{name: fmt.Sprintf("n%d", i+1), client: a[0], raft: a[1], http: a[2]})
	}
	return c, nil
}

// randomPort returns a port below the ephemeral range, so that an outgoing connection cannot take
// it while its node is down.
func randomPort() int {
	const minPort, numPorts = 20000, 10000
	return minPort + rand.IntN(numPorts)
}

// freeAddresses returns n distinct, unused loopback addresses with ports from nextPort.
func freeAddresses(n int, nextPort func() int) ([]string, error) {
	const maxAttempts = 100
	var addresses []string
	for range maxAttempts {
		address := fmt.Sprintf("127.0.0.1:%d", nextPort())
		l, err := net.Listen("tcp", address) //nolint:noctx // does not block
		if err != nil {
			continue
		}
		defer func() { _ = l.Close() }() // keep it open to avoid returning a port twice
		addresses = append(addresses, address)
		if len(addresses) == n {
			return addresses, nil
		}
	}
	return nil, errors.New("no free ports on 127.0.0.1")
}

func (c *cluster) endpoints() []string {
	var all []string
	for _, n := range c.nodes {
		all = append(all, n.client)
	}
	return all
}

// startNode starts a node. Its log is appended to a file next to its data directory.
func (c *cluster) startNode(n *node) error {
	log, err := os.OpenFile(filepath.Join(c.dir, n.name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	var members []string
	for _, m := range c.nodes {
		members = append(members, m.name+"="+m.raft)
	}
	cmd := exec.Command(c.binary, "serve", //nolint:noctx // terminated by killNode or stop
		"--name", n.name, "--data-dir", filepath.Join(c.dir, n.name),
		"--listen-client", n.client, "--listen-raft", n.raft, "--listen-http", n.http,
		"--initial-cluster", strings.Join(members, ","))
	cmd.Stderr = log
	if err := errors.Join(startChild(cmd, syscall.SIGTERM), log.Close()); err != nil {
		return err
	}
	p := &process{Process: cmd.Process, exited: make(chan struct{})}
	go func() {
		defer close(p.exited)
		p.err = cmd.Wait()
	}()
	n.proc = p
	return nil
}

// startChild starts cmd so that it receives deathSignal when this process exits.
func startChild(cmd *exec.Cmd, deathSignal syscall.Signal) error {
	cmd.SysProcAttr = childProcAttr(deathSignal)
	started := make(chan error)
	go func() {
		// The kernel sends the signal when the thread that started the child exits, so this
		// goroutine keeps its thread forever.
		runtime.LockOSThread()
		started <- cmd.Start()
		select {}
	}()
	return <-started
}

// killNode kills a node with SIGKILL and waits for it to exit.
func (c *cluster) killNode(n *node) error {
	p := n.proc
	n.proc = nil
	if err := p.Kill(); err != nil {
		return err
	}
	<-p.exited
	return nil
}

// stop shuts down all running nodes gracefully. The error contains the logs of failed nodes.
func (c *cluster) stop() error {
	var errs []error
	for _, n := range c.nodes {
		if n.proc != nil && !n.proc.hasExited() {
			errs = append(errs, n.proc.Signal(syscall.SIGTERM))
		}
	}
	for _, n := range c.nodes {
		if n.proc == nil {
			continue
		}
		<-n.proc.exited
		if n.proc.err != nil {
			errs = append(errs, fmt.Errorf("node %s: %w\n%s", n.name, n.proc.err, c.logTail(n)))
		}
	}
	return errors.Join(errs...)
}

// logTail returns the end of a node's log, for error messages.
func (c *cluster) logTail(n *node) string {
	const maxBytes = 2000
	text, err := os.ReadFile(filepath.Join(c.dir, n.name+".log"))
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-maxBytes):])
}

// waitReady polls a node's readiness endpoint until it succeeds. It fails if any node exits,
// because a new cluster needs all of its nodes.
func (c *cluster) waitReady(ctx context.Context, n *node) error {
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()
	for {
		for _, m := range c.nodes {
			if m.proc != nil && m.proc.hasExited() {
				return fmt.Errorf("node %s exited unexpectedly", m.name)
			}
		}
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.http+"/ready", nil)
		if err != nil {
			return err
		}
		if response, err := http.DefaultClient.Do(request); err == nil {
			_ = response.Body.Close() // only the status code matters
			if response.StatusCode == http.StatusOK {
				return nil
			}
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			return fmt.Errorf("node %s did not become ready: %w\n%s", n.name, ctx.Err(), c.logTail(n))
		}
	}
}
