package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	client "github.com/lockd/lockd/client/go"
)

const (
	lockName = "demo/job"
	timeout  = time.Minute // limits the whole demo
)

// demo holds the state of a running demo.
type demo struct {
	*cluster
	out     io.Writer
	client  *client.Client
	workers []*worker
}

func (d *demo) printLine(format string, args ...any) { fmt.Fprintf(d.out, format+"\n", args...) }

// worker is a "lockd lock" process that runs a command under the lock.
type worker struct {
	name   string
	cmd    *exec.Cmd
	tokens chan uint64 // receives the fencing token; closed on exit
}

// run performs each step of the demo. It returns an error if the cluster violates a guarantee.
func (d *demo) run(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := d.startCluster(ctx); err != nil {
		return err
	}
	if d.client, err = client.New(client.Config{Endpoints: d.endpoints(), Identity: "demo"}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.client.Close(context.WithoutCancel(ctx))) }()
	token, err := d.startWorkers(ctx)
	if err != nil {
		return err
	}
	if token, err = d.killWorker(ctx, token); err != nil {
		return err
	}
	return d.killLeader(ctx, token)
}

// startCluster starts the nodes, and prints their addresses.
func (d *demo) startCluster(ctx context.Context) error {
	start := time.Now()
	for _, n := range d.nodes {
		if err := d.startNode(n); err != nil {
			return err
		}
	}
	for _, n := range d.nodes {
		if err := d.waitReady(ctx, n); err != nil {
			return err
		}
	}
	d.printLine("Started a three-node cluster in %d ms (data in %s).", time.Since(start).Milliseconds(), d.dir)
	for _, n := range d.nodes {
		d.printLine("  %s  client %s  raft %s  http://%s", n.name, n.client, n.raft, n.http)
	}
	return nil
}

// printCommands prints some commands to try with the running cluster.
func (d *demo) printCommands() {
	d.printLine("\nTry these commands in another terminal:\n  export LOCKD_ENDPOINTS=%s",
		strings.Join(d.endpoints(), ","))
	d.printLine("  %s status", d.binary)
	d.printLine("  %s lock %s -v -- sh -c 'echo my token: $LOCKD_TOKEN'", d.binary, lockName)
	d.printLine("  %s show %s", d.binary, lockName)
}

// startWorker starts a worker. If the worker dies, its lock is released three seconds after its
// last keepalive.
func (d *demo) startWorker(name string) (*worker, error) {
	w := &worker{name: name, tokens: make(chan uint64, 1)}
	w.cmd = exec.Command(d.binary, "lock", lockName, //nolint:noctx // terminated by stopWorkers
		"-e", strings.Join(d.endpoints(), ","), "--ttl", "3s",
		"--value", name, "--", "sh", "-c", "echo $LOCKD_TOKEN; exec sleep 600")
	out, err := w.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := startChild(w.cmd, syscall.SIGKILL); err != nil {
		return nil, err
	}
	go func() {
		defer close(w.tokens)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if token, err := strconv.ParseUint(lines.Text(), 10, 64); err == nil {
				w.tokens <- token
			}
		}
	}()
	d.workers = append(d.workers, w)
	return w, nil
}

// waitForLock waits until the worker holds the lock, and returns its fencing token.
func (w *worker) waitForLock(ctx context.Context) (uint64, error) {
	select {
	case token, ok := <-w.tokens:
		if !ok {
			return 0, fmt.Errorf("%s exited without acquiring the lock", w.name)
		}
		return token, nil
	case <-ctx.Done():
		return 0, fmt.Errorf("wait for %s to acquire the lock: %w", w.name, ctx.Err())
	}
}

// startWorkers starts two workers that request the same lock, and returns the holder's token.
func (d *demo) startWorkers(ctx context.Context) (uint64, error) {
	d.printLine("\nStarting two workers that both run `lockd lock %s -- COMMAND`.", lockName)
	first, err := d.startWorker("worker 1")
	if err != nil {
		return 0, err
	}
	token, err := first.waitForLock(ctx)
	if err != nil {
		return 0, err
	}
	d.printLine("  %s acquired the lock with fencing token %d and is running its command.", first.name, token)
	if _, err := d.startWorker("worker 2"); err != nil {
		return 0, err
	}
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()
	for {
		info, err := d.client.Get(ctx, lockName)
		if err != nil {
			return 0, err
		}
		if info.Held == 1 && info.Waiting == 1 {
			d.printLine("  worker 2 is waiting in the queue; its command has not started.")
			return token, nil
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			return 0, fmt.Errorf("got %d holders and %d waiters, want 1 of each: %w",
				info.Held, info.Waiting, ctx.Err())
		}
	}
}

// killWorker kills the holder, waits for the other worker to acquire the lock, and returns the new
// token.
func (d *demo) killWorker(ctx context.Context, token uint64) (uint64, error) {
	first, second := d.workers[0], d.workers[1]
	d.printLine("\nKilling %s, the lock holder (kill -9).", first.name)
	killedAt := time.Now()
	if err := first.cmd.Process.Kill(); err != nil {
		return 0, err
	}
	next, err := second.waitForLock(ctx)
	if err != nil {
		return 0, err
	}
	d.printLine("  %s acquired the lock %d ms later with fencing token %d.",
		second.name, time.Since(killedAt).Milliseconds(), next)
	if next <= token {
		return 0, fmt.Errorf("new token %d is not greater than old token %d", next, token)
	}
	if err := d.checkToken(ctx, token, client.TokenStale); err != nil {
		return 0, err
	}
	d.printLine("  The new token is higher, so a resource that checks tokens will reject\n"+
		"  any late write from %s.", first.name)
	return next, nil
}

// checkToken returns an error unless the cluster reports the expected validity for token.
func (d *demo) checkToken(ctx context.Context, token uint64, want client.Validity) error {
	check, err := d.client.CheckToken(ctx, lockName, token)
	if err != nil {
		return err
	}
	if check.Validity != want {
		return fmt.Errorf("token %d is %v, want %v", token, check.Validity, want)
	}
	return nil
}

// killLeader kills and restarts the leader, and verifies that worker 2 keeps its lock throughout.
func (d *demo) killLeader(ctx context.Context, token uint64) error {
	leader, err := d.waitForLeader(ctx, nil)
	if err != nil {
		return err
	}
	d.printLine("\nKilling %s, the cluster leader (kill -9).", leader.name)
	killedAt := time.Now()
	if err := d.killNode(leader); err != nil {
		return err
	}
	l, err := d.client.Lock(ctx, "demo/other")
	if err != nil {
		return err
	}
	elapsed := time.Since(killedAt)
	if err := l.Unlock(ctx); err != nil {
		return err
	}
	next, err := d.waitForLeader(ctx, leader)
	if err != nil {
		return err
	}
	d.printLine("  %s is the new leader. It granted a lock %d ms after the kill.", next.name, elapsed.Milliseconds())
	if err := d.checkStillHeld(ctx, token); err != nil {
		return err
	}
	d.printLine("\nRestarting %s.", leader.name)
	if err := d.startNode(leader); err != nil {
		return err
	}
	if err := d.waitReady(ctx, leader); err != nil {
		return err
	}
	if err := d.checkStillHeld(ctx, token); err != nil {
		return err
	}
	d.printLine("  The restarted node has caught up. No locks were lost.")
	return nil
}

// checkStillHeld verifies that worker 2 still holds the lock and that its command is running.
func (d *demo) checkStillHeld(ctx context.Context, token uint64) error {
	if err := d.checkToken(ctx, token, client.TokenValid); err != nil {
		return err
	}
	select {
	case <-d.workers[1].tokens:
		return errors.New("worker 2 exited unexpectedly")
	default:
	}
	d.printLine("  worker 2 still holds its lock (token %d) and its command is still running.", token)
	return nil
}

// waitForLeader waits until a node other than killed is the leader. killed may be nil.
func (d *demo) waitForLeader(ctx context.Context, killed *node) (*node, error) {
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()
	for {
		nodes, err := d.client.Nodes(ctx)
		if err != nil {
			return nil, err
		}
		for _, member := range nodes {
			for _, n := range d.nodes {
				if member.Leader && member.Name == n.name && n != killed {
					return n, nil
				}
			}
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for a leader: %w", ctx.Err())
		}
	}
}

// stopWorkers sends SIGTERM to the workers, which forward it to their commands, and waits for them
// to exit.
func (d *demo) stopWorkers() {
	for _, w := range d.workers {
		_ = w.cmd.Process.Signal(syscall.SIGTERM) // fails if it was killed earlier
		for range w.tokens {                      // wait for its output to close
		}
		_ = w.cmd.Wait()
	}
}
