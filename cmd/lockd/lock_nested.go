package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/platform/proctree"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// tokensVariable lists the tokens of the locks that a command runs under, outermost first and
// separated by spaces.
const tokensVariable = "LOCKD_TOKENS"

const (
	// maxEnclosing limits the length of tokensVariable, which otherwise grows with each job that
	// queues a follow-up.
	maxEnclosing = 64
	// awaitedInterval is how often a background request checks whether its command now waits for
	// it.
	awaitedInterval = 300 * time.Millisecond
)

var (
	// errNested ends the wait for a lock whose holder is waiting for this process.
	errNested = errors.New("the lock is held by the command that requests it")
	// errAwaited ends a background request so that it can be sent again with its parent lock.
	errAwaited = errors.New("the enclosing command now waits for this process")
)

// enclosingTokens returns the tokens of the locks that this process was started under, innermost
// first.
func enclosingTokens() []uint64 {
	var tokens []uint64
	for _, field := range slices.Backward(strings.Fields(os.Getenv(tokensVariable))) {
		if token, err := strconv.ParseUint(field, 10, 64); err == nil {
			tokens = append(tokens, token)
		}
	}
	return tokens
}

// tokenList returns the value of tokensVariable for a command that runs under token.
func tokenList(token uint64) string {
	list := os.Getenv(tokensVariable)
	if fields := strings.Fields(list); len(fields) >= maxEnclosing {
		list = " " + strings.Join(fields[len(fields)-maxEnclosing+1:], " ")
	}
	return fmt.Sprintf("%s %d", list, token)
}

// blockedTokens returns the enclosing locks that cannot be released before this process exits.
func blockedTokens(ancestors *proctree.Ancestors, enclosing []uint64) []uint64 {
	var tokens []uint64
	for i, awaited := range ancestors.Awaited(len(enclosing)) {
		if awaited {
			tokens = append(tokens, enclosing[i])
		}
	}
	return tokens
}

// requestLock calls send, which requests a lock with the given options, and returns its error.
//
// If this process runs under a lock whose command waits for it, that lock is the request's parent,
// so that a deadlock is reported. A background process has no parent lock and simply queues, which
// lets a job schedule its own follow-up. If the command starts to wait for it later, the request is
// canceled and sent again. A request with --wait always ends, so it has no parent lock.
func (c *cmdContext) requestLock(
	ctx context.Context, req *lockRequest, s *client.Session, send func(context.Context, []client.Option) error,
) error {
	var enclosing []uint64
	if !c.flags.IsSet("wait") {
		enclosing = enclosingTokens()
	}
	ancestors := new(proctree.Ancestors)
	for blocked := blockedTokens(ancestors, enclosing); ; {
		attempt, cancel := context.WithCancelCause(ctx)
		options := append(slices.Clone(req.options), client.InSession(s), client.OnQueued(func(q client.QueueInfo) {
			if c.heldBy(blocked, q.Holders) {
				cancel(errNested)
				return
			}
			if c.heldBy(enclosing, q.Holders) {
				c.Infof("waiting until the enclosing command releases %s; it must not wait for this process",
					apitypes.QuoteList(req.names))
			}
			c.handleQueued(q)
		}))
		if req.wait > 0 {
			options = append(options, client.MaxWait(req.wait))
		}
		if len(blocked) > 0 {
			options = append(options, client.Parent(blocked[0]))
		}
		var monitor sync.WaitGroup
		var nowBlocked []uint64
		monitor.Go(func() {
			if nowBlocked = awaitMoreBlocked(attempt, ancestors, enclosing, len(blocked)); nowBlocked != nil {
				cancel(errAwaited)
			}
		})
		err := send(attempt, options)
		c.endWaitReport()
		cancel(nil)
		monitor.Wait()
		switch cause := context.Cause(attempt); {
		case err == nil:
			return nil
		case errors.Is(cause, errNested):
			return nestedLockError(req.names)
		case errors.Is(err, client.ErrDeadlock):
			return deadlockError(req.names, err)
		case !errors.Is(cause, errAwaited):
			return err
		}
		blocked = nowBlocked
	}
}

// awaitMoreBlocked returns the blocked enclosing locks once two consecutive checks find more than n
// of them. It returns nil if ctx is done first or all of them are already blocked.
func awaitMoreBlocked(ctx context.Context, ancestors *proctree.Ancestors, enclosing []uint64, n int) []uint64 {
	var previous []uint64
	for n < len(enclosing) && sleep(ctx, awaitedInterval) {
		blocked := blockedTokens(ancestors, enclosing)
		if len(blocked) > n && slices.Equal(blocked, previous) {
			return blocked
		}
		previous = blocked
	}
	return nil
}

// heldBy reports whether a queued request cannot be granted until one of tokens is released. A
// request for a slot can also be granted when any other holder leaves.
func (c *cmdContext) heldBy(tokens []uint64, holders []client.Holder) bool {
	isEnclosing := func(h client.Holder) bool { return slices.Contains(tokens, h.Token) }
	if !slices.ContainsFunc(holders, isEnclosing) {
		return false
	}
	return !c.flags.IsSet("slots") ||
		!slices.ContainsFunc(holders, func(h client.Holder) bool { return !isEnclosing(h) })
}

// deadlockError returns the error for a request that the cluster rejected as a deadlock.
func deadlockError(names []string, err error) error {
	d, ok := errors.AsType[*client.DeadlockError](err)
	if ok && len(d.Cycle) == 1 {
		return nestedLockError(names)
	}
	return &exit.Error{
		Code: exit.Failure,
		Err:  err,
		Hint: "acquire locks in a consistent order, or together with --all; " +
			"use --wait if the command can continue without the lock",
	}
}

func nestedLockError(names []string) error {
	return &exit.Error{
		Code: exit.Failure, Err: fmt.Errorf("%s: already held by the enclosing command; waiting would deadlock",
			apitypes.QuoteList(names)),
		Hint: "remove the inner lockd, or use --wait if the outer command does not wait for this one",
	}
}
