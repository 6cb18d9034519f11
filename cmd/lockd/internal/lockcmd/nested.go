package lockcmd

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
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/platform/proctree"
	"github.com/lockd/lockd/internal/platform/sleep"
)

// tokensVariable is the environment variable that lists the tokens of the enclosing locks,
// outermost first and separated by spaces. An enclosing lock is held by a "lockd lock" whose
// command started this process, directly or indirectly.
const tokensVariable = "LOCKD_TOKENS"

const (
	// maxEnclosingLocks limits the number of tokens in tokensVariable. Without a limit, the list
	// would grow forever if each run of a job starts the next run in the background.
	maxEnclosingLocks = 64
	// awaitedPollInterval is how often a lockd in the background checks whether an enclosing
	// command has started to wait for it to exit.
	awaitedPollInterval = 300 * time.Millisecond
)

var (
	// errNested cancels a request for a lock whose holder is waiting for this process to exit.
	errNested = errors.New("the lock is held by the command that requests it")
	// errAwaited cancels a lock request when an enclosing command starts to wait for this process.
	// The request is then sent again with the enclosing lock as its parent.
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
	if fields := strings.Fields(list); len(fields) >= maxEnclosingLocks {
		list = " " + strings.Join(fields[len(fields)-maxEnclosingLocks+1:], " ")
	}
	return fmt.Sprintf("%s %d", list, token)
}

// blockedTokens returns the tokens of the enclosing locks that cannot be released before this
// process exits, because their commands are waiting for it.
func blockedTokens(ancestors *proctree.Ancestors, outerTokens []uint64) []uint64 {
	var tokens []uint64
	for i, awaited := range ancestors.Awaited(len(outerTokens)) {
		if awaited {
			tokens = append(tokens, outerTokens[i])
		}
	}
	return tokens
}

// requestLock calls send, which requests a lock with the given options, and returns its error.
//
// If the command of an enclosing lock is waiting for this process, the request names that lock as
// its parent, which lets the cluster detect a deadlock.
//
// A request from a background process has no parent lock and simply queues, so a job can schedule
// its own next run. If the enclosing command later starts to wait for this process, the request is
// canceled and sent again with a parent lock.
//
// A request with --wait never has a parent lock, because its timeout resolves any deadlock.
func (c *runner) requestLock(
	ctx context.Context, req *lockRequest, s *client.Session, send func(context.Context, []client.Option) error,
) error {
	var outerTokens []uint64
	if !c.Flags.IsSet("wait") {
		outerTokens = enclosingTokens()
	}
	ancestors := new(proctree.Ancestors)
	for blockedLocks := blockedTokens(ancestors, outerTokens); ; {
		attemptCtx, cancel := context.WithCancelCause(ctx)
		stopStandby, withdraw := func() {}, func() {}
		options := append(slices.Clone(req.options), client.InSession(s), client.OnQueued(func(q client.QueueInfo) {
			if c.mustWaitForTokens(blockedLocks, q.Holders) {
				cancel(errNested)
				return
			}
			withdraw = c.declareRole(ancestors, q.Holders)
			c.warnIfNested(req, q.Holders)
			c.warnAboutRepeat(req)
			c.handleQueued(req, q)
			stopStandby = c.service.standBy(ctx, s)
		}))
		if req.wait.maxWait > 0 {
			options = append(options, client.MaxWait(req.wait.remaining()))
		}
		if len(blockedLocks) > 0 {
			options = append(options, client.Parent(blockedLocks[0]))
		}
		var monitor sync.WaitGroup
		var newBlockedLocks []uint64
		monitor.Go(func() {
			newBlockedLocks = pollBlockedTokens(attemptCtx, ancestors, outerTokens, len(blockedLocks))
			if newBlockedLocks != nil {
				cancel(errAwaited)
			}
		})
		err := send(attemptCtx, options)
		c.endWaitReport()
		stopStandby()
		withdraw()
		cancel(nil)
		monitor.Wait()
		switch cause := context.Cause(attemptCtx); {
		case err == nil:
			return nil
		case errors.Is(cause, errNested):
			return nestedLockError(req.names)
		case errors.Is(err, client.ErrDeadlock):
			return deadlockError(req.names, err)
		case !errors.Is(cause, errAwaited):
			return err
		}
		blockedLocks = newBlockedLocks
	}
}

// declareRole keeps an enclosing lockd from waiting for a background request that is queued behind
// its own hold, until withdraw is called. For a request behind other holds, that wait continues,
// and can be part of a deadlock.
func (c *runner) declareRole(ancestors *proctree.Ancestors, holders []client.Holder) (withdraw func()) {
	outerTokens := enclosingTokens()
	for i := range outerTokens {
		if c.mustWaitForTokens(outerTokens[:i+1], holders) {
			return proctree.DeclareSuccessor(i + 1)
		}
	}
	ancestors.IncludeOrphans()
	return func() {}
}

// warnIfNested prints a warning if a request is queued behind a hold that this process runs under.
// Such a request may be a deadlock that blockedTokens cannot detect, as under --for, or if the
// parent process checks on its child only occasionally.
func (c *runner) warnIfNested(req *lockRequest, holders []client.Holder) {
	names, outerTokens := apitypes.QuoteList(req.names), enclosingTokens()
	inherited, _ := strconv.ParseUint(os.Getenv("LOCKD_TOKEN"), 10, 64) // 0 matches no hold
	switch {
	case !c.mustWaitForTokens(outerTokens, holders):
		if c.mustWaitForTokens([]uint64{inherited}, holders) { // exported by a script that uses --for
			c.Infof("warning: this job holds %s, so it probably waits for itself; remove the inner lockd, "+
				"or run it in the background with env -u LOCKD_TOKEN", names)
		}
	case !c.Flags.IsSet("wait"):
		c.Infof("waiting until the enclosing command releases %s; it must not wait for this process", names)
	case c.mustWaitForTokens(blockedTokens(new(proctree.Ancestors), outerTokens), holders):
		c.Infof("warning: the enclosing command holds %s, so it waits for itself until --wait has passed; "+
			"remove the inner lockd", names)
	}
}

// pollBlockedTokens waits until this process blocks more than n enclosing locks, and returns their
// tokens. To ignore transient states, it requires the same result from two consecutive polls. It
// returns nil if ctx is done first, or if there are no more than n enclosing locks.
func pollBlockedTokens(ctx context.Context, ancestors *proctree.Ancestors, outerTokens []uint64, n int) []uint64 {
	var previous []uint64
	for n < len(outerTokens) && sleep.For(ctx, awaitedPollInterval) {
		blockedLocks := blockedTokens(ancestors, outerTokens)
		if len(blockedLocks) > n && slices.Equal(blockedLocks, previous) {
			return blockedLocks
		}
		previous = blockedLocks
	}
	return nil
}

// mustWaitForTokens reports whether a queued request cannot be granted until one of the holds with
// the given tokens is released. That is not the case for a semaphore that has other holders too,
// because any of them can free a slot.
func (c *runner) mustWaitForTokens(tokens []uint64, holders []client.Holder) bool {
	isEnclosing := func(h client.Holder) bool { return slices.Contains(tokens, h.Token) }
	if !slices.ContainsFunc(holders, isEnclosing) {
		return false
	}
	return !c.Flags.IsSet("slots") ||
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
