//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/platform/proctree"
)

// keeperVariable makes lockd the keeper of a lock that it takes for another process. A silent one leaves the standard error to others, once it
// has the lock.
const (
	keeperVariable = "LOCKD_KEEPER"
	keeperSpeaks   = "speaks"
	keeperSilent   = "silent"
)

// errProcessEnded ends the wait for a lock that nobody needs any more.
var errProcessEnded = errors.New("the process that the lock was for has ended")

// lockFor takes a lock for a process that runs already, as a shell script that names itself ($$). A keeper, this program started again, asks
// for the lock and holds it, and this program returns when it has it.
func lockFor(ctx context.Context, c *call, d *demand) error {
	how := os.Getenv(keeperVariable)
	if how == "" {
		return c.startKeeper()
	}
	if err := os.Unsetenv(keeperVariable); err != nil {
		return err
	}
	signal.Ignore(syscall.SIGPIPE) // whoever started the keeper may be gone
	over, err := processEnd(d.process)
	if err != nil {
		return c.usage("--for %d: %v", d.process, err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		<-over
		cancel(errProcessEnded)
	}()
	d.over, d.silent = over, how == keeperSilent
	return c.lock(ctx, d)
}

// startKeeper starts a keeper and waits until it has the lock, or has ended.
func (c *call) startKeeper() error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	caught := catchSignals(catchable()...)
	defer caught.stop()
	keeper := exec.Command(program, os.Args[1:]...) //nolint:noctx // it outlives this program
	how := keeperSpeaks
	if sameFile(os.Stdout, os.Stderr) { // as in "$(lockd ... 2>&1)", which waits until nobody has it open
		how = keeperSilent
	}
	keeper.Env = append(os.Environ(), keeperVariable+"="+how)
	keeper.Stderr = os.Stderr
	keeper.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // what is typed is for the script
	said, err := keeper.StdoutPipe()
	if err != nil {
		return err
	}
	if err := keeper.Start(); err != nil {
		return fmt.Errorf("start a keeper of the lock: %w", err)
	}
	answered := make(chan struct{})
	go func() {
		for {
			select {
			case s := <-caught.c:
				_ = keeper.Process.Signal(s) // it ends the wait, and then this program
			case <-answered:
				return
			}
		}
	}()
	grant, err := io.ReadAll(said)
	close(answered)
	if err != nil {
		return err
	}
	if len(grant) > 0 {
		_, err := c.out.Write(grant)
		return err
	}
	_ = keeper.Wait() // ProcessState tells, and the keeper has said why
	code := keeper.ProcessState.ExitCode()
	if status, ok := keeper.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		code = exitSignal + int(status.Signal())
	}
	return &failure{code: code}
}

// keepFor prints the token and holds the lock until a signal arrives, or until the process and all
// processes with the token in their environment have exited.
func (c *call) keepFor(d *demand, l *client.Lock, caught *signals, stops stopRequests) error {
	if _, err := fmt.Fprintln(c.out, l.Token()); err != nil {
		return err
	}
	if err := c.letGo(d.silent); err != nil {
		return err
	}
	running := proctree.Watch(d.process, fmt.Sprintf("LOCKD_TOKEN=%d", l.Token()), d.over)
	s := &supervisor{
		hold: l, stops: stops, signals: caught, stopTime: d.stopTime, untilLast: true, released: true, say: c.say,
	}
	s.watch(&child{processes: running, events: running.Events, terminal: -1})
	return nil
}

// letGo closes the standard output, for which "$(lockd ...)" waits, and the standard error too if that is the same there.
func (c *call) letGo(silent bool) error {
	files := []*os.File{os.Stdout}
	if silent {
		files = append(files, os.Stderr)
		c.err = io.Discard
	}
	for _, f := range files {
		if err := f.Close(); err != nil {
			return err
		}
		if _, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0); err != nil { // takes its number, so that nothing else does
			return err
		}
	}
	return nil
}

// pollProcess returns a channel that is closed when a process has ended, and looks for that again and again.
func pollProcess(pid int) (<-chan struct{}, error) {
	if err := syscall.Kill(pid, 0); errors.Is(err, syscall.ESRCH) {
		return nil, err
	}
	over := make(chan struct{})
	go func() {
		defer close(over)
		for !errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
			time.Sleep(200 * time.Millisecond)
		}
	}()
	return over, nil
}

func sameFile(a, b *os.File) bool {
	first, err := a.Stat()
	second, e := b.Stat()
	return err == nil && e == nil && first.Mode()&os.ModeNamedPipe != 0 && os.SameFile(first, second)
}
