//go:build unix

package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/internal/platform/proctree"
)

// A keeper is a background lockd process that holds a lock on behalf of the process whose PID was
// passed to --for. The environment variable command.KeeperVariable marks a process as a keeper. Its
// value selects what the keeper does with standard error once it has the lock.
const (
	keeperModeKeepStderr  = "speaks" // leave standard error open
	keeperModeCloseStderr = "silent" // close standard error
)

// errProcessExited cancels the wait for a lock if the --for process exits.
var errProcessExited = errors.New("the process given with --for has exited")

// lockForProcess implements --for. It re-executes lockd as a keeper, which acquires and holds the
// lock. The original process returns once the keeper has the lock.
func lockForProcess(ctx context.Context, c *runner, req *lockRequest) error {
	mode := os.Getenv(command.KeeperVariable)
	if mode == "" {
		return c.startKeeper(ctx)
	}
	if err := os.Unsetenv(command.KeeperVariable); err != nil {
		return err
	}
	// The process that started the keeper may have exited, so a write to standard output must not
	// kill the keeper.
	signal.Ignore(syscall.SIGPIPE)
	exited, err := supervise.NotifyExit(req.pid)
	if err != nil {
		return c.UsageErrorf("--for %d: %v", req.pid, err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		<-exited
		cancel(errProcessExited)
	}()
	req.targetExited, req.closeStderr = exited, mode == keeperModeCloseStderr
	return c.holdLock(ctx, req)
}

// startKeeper starts a keeper and waits until it has acquired the lock or exited.
func (c *runner) startKeeper(ctx context.Context) error {
	executable, err := os.Executable()
	if err != nil {
		return err
	}
	sigs := supervise.CatchSignals(supervise.ForwardedSignals()...)
	defer sigs.Stop()
	keeper := exec.Command(executable, os.Args[1:]...) //nolint:noctx // the keeper outlives this process
	mode := keeperModeKeepStderr
	// In "$(lockd ... 2>&1)", the shell waits until every writer has closed the pipe, so the keeper
	// must close standard error as well as standard output.
	if isSamePipe(os.Stdout, os.Stderr) {
		mode = keeperModeCloseStderr
	}
	keeper.Env = append(os.Environ(), command.KeeperVariable+"="+mode)
	keeper.Stderr = os.Stderr
	keeper.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // detach from the terminal's signals
	stdout, err := keeper.StdoutPipe()
	if err != nil {
		return err
	}
	if err := keeper.Start(); err != nil {
		return fmt.Errorf("start background process: %w", err)
	}
	token, err := readToken(ctx, keeper.Process, stdout, sigs)
	if err != nil {
		return err
	}
	if len(token) > 0 {
		_, err := c.Stdout.Write(token)
		return err
	}
	_ = keeper.Wait() // the keeper has printed its own error
	code := keeper.ProcessState.ExitCode()
	if status, ok := keeper.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		code = exit.SignalBase + int(status.Signal())
	}
	return &exit.Error{Code: code}
}

// readToken reads the output of a keeper, which is empty if it has failed. A signal is forwarded to
// make the keeper exit. The keeper then releases any lock that it has, so its token is discarded.
func readToken(ctx context.Context, keeper *os.Process, stdout io.Reader, sigs *supervise.Signals) ([]byte, error) {
	waitCtx, stopWaiting := sigs.Context(ctx)
	var token []byte
	var err error
	var reader sync.WaitGroup
	reader.Go(func() {
		defer stopWaiting()
		token, err = io.ReadAll(stdout)
	})
	<-waitCtx.Done()
	sigErr := supervise.SignalCause(waitCtx)
	if sigErr != nil {
		_ = keeper.Signal(sigErr.Signal)
	}
	reader.Wait()
	if sigErr != nil && len(token) > 0 {
		return nil, sigErr
	}
	return token, err
}

// holdForProcess prints the token and holds the lock. It returns when a signal releases the lock,
// or when the --for process and all processes that inherited the token have exited.
func (c *runner) holdForProcess(
	req *lockRequest,
	l *client.Lock,
	sigs *supervise.Signals,
	stopRequests supervise.StopRequests,
) error {
	witness, err := proctree.StartWitness()
	if err != nil {
		return fmt.Errorf("start background process: %w", err)
	}
	defer witness.Close()
	s := &supervise.Supervisor{
		Hold:               l,
		StopRequests:       stopRequests,
		Signals:            sigs,
		StopTime:           req.stopTime,
		WaitForDescendants: true,
		Logf:               c.Infof,
		Waitf:              c.Alertf,
	}
	s.AwaitConfirmation()
	select {
	case <-req.targetExited: // without a token, the script has not cleaned up after an earlier hold
		c.report(l, client.Result{Outcome: client.OutcomeInterrupted}, nil)
	default:
	}
	// Start tracking first, because the script continues as soon as it has the token.
	attached := proctree.Watch(req.pid, fmt.Sprintf("LOCKD_TOKEN=%d", l.Token()), req.targetExited)
	if err := l.Err(); err != nil { // for example, a message about the grant has blocked
		return lostError(l, err)
	}
	if _, err := fmt.Fprintln(c.Stdout, l.Token()); err != nil {
		return err
	}
	if err := c.detachOutput(req.closeStderr); err != nil {
		return err
	}
	if isPipe(os.Stderr) {
		// The reader may be a child of the script, as after "exec 2> >(logger)". The keeper may
		// wait for that child, which exits only when every writer has closed the pipe.
		s.CloseLog = func() { _ = closeOutput(os.Stderr) }
	}
	// The exit code of the script is unknown, so only an interruption is reported.
	if r := s.Attach(attached, witness); r.LossErr != nil || r.Signaled {
		c.report(l, client.Result{Outcome: client.OutcomeInterrupted}, r.LossErr)
	}
	return nil
}

// detachOutput closes standard output, which lets "$(lockd ...)" complete. If closeStderr is set,
// it also closes standard error.
func (c *runner) detachOutput(closeStderr bool) error {
	if err := closeOutput(os.Stdout); err != nil || !closeStderr {
		return err
	}
	c.Stderr = io.Discard
	return closeOutput(os.Stderr)
}

// closeOutput closes f. It opens the null device to fill the descriptor, so that output is never
// written to an unrelated file.
func closeOutput(f *os.File) error {
	if err := f.Close(); err != nil {
		return err
	}
	_, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	return err
}

func isPipe(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

func isSamePipe(a, b *os.File) bool {
	infoA, errA := a.Stat()
	infoB, errB := b.Stat()
	return errA == nil && errB == nil && isPipe(a) && os.SameFile(infoA, infoB)
}
