package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/internal/platform/proctree"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

const (
	// notStartedTimeout limits the delay that reportNotStarted adds if its only endpoint does not
	// respond, for a lock that may not be a job.
	notStartedTimeout = time.Second
)

// findCommand sets req.path, so that a missing program is reported before the lock is acquired.
func (c *runner) findCommand(req *lockRequest) (err error) {
	if len(req.argv) == 0 {
		return nil
	}
	if req.path, err = supervise.LookPath(req.argv[0]); err != nil {
		return withShellHint(err, req.argv)
	}
	if err := proctree.CheckArgs(req.path, req.argv); err != nil {
		return c.UsageErrorf("%v", err)
	}
	// A failed exec would use up an attempt of a job, or a minimum hold time. Otherwise, leave the
	// check to the exec, because the current holder may be installing the interpreter.
	if req.minHold == 0 && !req.period.isSet() {
		return nil
	}
	interpreter := supervise.ReadInterpreter(req.path)
	if interpreter == "" {
		return nil
	}
	if _, err := exec.LookPath(interpreter); err != nil {
		if errno, ok := errors.AsType[syscall.Errno](err); ok {
			err = errno // as the exec would report it
		}
		startErr := supervise.StartError(req.argv[0], err)
		startErr.Hint = fmt.Sprintf("check the interpreter %q in the script's first line", interpreter)
		return startErr
	}
	return nil
}

// withShellHint suggests -c if the program that was not found looks like a quoted shell command.
func withShellHint(err error, argv []string) error {
	if code, _ := exit.Status(err); code != exit.NotFound || len(argv) > 1 || !strings.ContainsAny(argv[0], " |&;<>") {
		return err
	}
	return &exit.Error{
		Code: exit.NotFound, Err: err,
		Hint: "lockd uses no shell after --; for a shell command, use -c " + textvalue.ShellQuote(argv[0]),
	}
}

// notStartedResult returns the result of a command that could not start. The message omits the
// command's path, which other clients must not see.
func notStartedResult(code int) client.Result {
	result := commandResult(supervise.Result{Code: code})
	result.Message = "command not executable"
	if code == exit.NotFound {
		result.Message = "command not found"
	}
	return result
}

// reportNotStarted records a failed run if the lock is a job. It ignores errors, which would
// distract from the error of the command.
func (c *runner) reportNotStarted(ctx context.Context, req *lockRequest, code int) {
	timeout := c.Timeout() // as for a run, so that the report outlasts a hung node or an election
	if len(c.Endpoints()) == 1 && !req.period.isSet() && !c.Flags.IsSet("expect-every") {
		timeout = min(timeout, notStartedTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cl, err := c.Connect(func(cfg *client.Config) {
		cfg.Program, cfg.OnUnreachable = req.programName(), func(time.Duration, error) {}
	})
	if err == nil {
		err = cl.ReportNotStarted(ctx, req.names, notStartedResult(code), req.options...)
		_ = cl.Close(ctx) // the session holds nothing, so it may as well expire
	}
	if err != nil {
		c.Verbosef("the failure was not recorded: %v", err)
	}
}
