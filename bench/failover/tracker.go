package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// requestTimeout is the timeout for each acquire and, separately, for each release.
const requestTimeout = 3 * time.Second

// tracker records the outcome of lock attempts and detects safety violations. It is safe for
// concurrent use.
type tracker struct {
	mu             sync.Mutex // guards the fields below
	attempts       int
	failures       map[string]int      // attempts that failed other than by timeout, by error text
	timeouts       int                 // attempts that timed out
	violations     []string            // evidence that a request took effect twice
	tokens         map[string]uint64   // highest fencing token, by lock name
	holder         map[string]int      // ID of the attempt that holds each lock
	uncertainLocks map[string]struct{} // locks whose state is unknown after an error
}

func newTracker() *tracker {
	return &tracker{
		failures:       map[string]int{},
		tokens:         map[string]uint64{},
		holder:         map[string]int{},
		uncertainLocks: map[string]struct{}{},
	}
}

// attempt is one attempt to acquire and release a lock.
type attempt struct {
	tr    *tracker
	id    int
	name  string
	token uint64
}

// newAttempt registers an attempt to acquire the named lock.
func (tr *tracker) newAttempt(name string) *attempt {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.attempts++
	return &attempt{tr: tr, id: tr.attempts, name: name}
}

// recordGrant records that the lock was granted. It reports a violation if the token does not
// exceed all earlier tokens for the lock, or if another attempt still holds the lock.
func (a *attempt) recordGrant(token uint64) {
	tr := a.tr
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if last := tr.tokens[a.name]; token <= last {
		tr.violations = append(tr.violations, fmt.Sprintf("%s was granted with token %d after %d", a.name, token, last))
	}
	if other, held := tr.holder[a.name]; held {
		tr.violations = append(tr.violations,
			fmt.Sprintf("%s was granted to attempt %d while attempt %d held it", a.name, a.id, other))
	}
	a.token = token
	tr.tokens[a.name] = max(token, tr.tokens[a.name])
	tr.holder[a.name] = a.id
}

// recordRelease records that the lock is about to be released. From then on, another attempt may
// acquire it.
func (a *attempt) recordRelease() {
	a.tr.mu.Lock()
	defer a.tr.mu.Unlock()
	if a.tr.holder[a.name] == a.id {
		delete(a.tr.holder, a.name)
	}
}

// recordError records that the acquire or release failed. Only one session tries to acquire each
// lock, so errHeld shows that an earlier request took effect twice, which is a violation. The
// exception is a lock on which an earlier request failed, because that lock may still be held.
func (a *attempt) recordError(err error) {
	tr := a.tr
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.holder[a.name] == a.id {
		delete(tr.holder, a.name)
	}
	if errors.Is(err, errHeld) {
		if _, uncertain := tr.uncertainLocks[a.name]; !uncertain {
			tr.violations = append(tr.violations, a.name+" was held after its last holder released it")
		}
		return
	}
	tr.uncertainLocks[a.name] = struct{}{}
	if errors.Is(err, errTimeout) {
		tr.timeouts++
		return
	}
	text, _, _ := strings.Cut(err.Error(), "\n")
	tr.failures[text]++
}

// recordLeaked records the locks that are still held after all attempts have finished.
func (tr *tracker) recordLeaked(names []string) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, name := range names {
		if _, uncertain := tr.uncertainLocks[name]; !uncertain {
			tr.violations = append(tr.violations, name+" was leaked")
		}
	}
}

// counts returns the total number of attempts, failures, timeouts and violations.
func (tr *tracker) counts() (attempts, failures, timeouts, violations int) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, n := range tr.failures {
		failures += n
	}
	return tr.attempts, failures, tr.timeouts, len(tr.violations)
}

// problems returns the error texts, most frequent first, followed by the violations.
func (tr *tracker) problems() (list []string) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for msg := range tr.failures {
		list = append(list, msg)
	}
	slices.SortFunc(list, func(x, y string) int {
		if d := tr.failures[y] - tr.failures[x]; d != 0 {
			return d
		}
		return strings.Compare(x, y)
	})
	for i, msg := range list {
		list[i] = fmt.Sprintf("%d × %s", tr.failures[msg], msg)
	}
	return append(list, tr.violations...)
}

var errTimeout = errors.New("request timed out")

// acquireRelease acquires a lock and releases it when the release channel is closed, or immediately
// if the channel is nil. It returns the time of the grant, or the zero time if the acquire failed.
func (tr *tracker) acquireRelease(
	ctx context.Context,
	acquire func(context.Context, string) (grant, error),
	name string,
	release <-chan struct{},
) time.Time {
	a := tr.newAttempt(name)
	acquireCtx, cancel := context.WithTimeoutCause(ctx, requestTimeout, errTimeout)
	defer cancel()
	g, err := acquire(acquireCtx, name)
	grantedAt := time.Now()
	if err != nil {
		a.recordError(normalizeTimeout(acquireCtx, err))
		return time.Time{}
	}
	a.recordGrant(g.token)
	if release != nil {
		<-release
	}
	a.recordRelease()
	releaseCtx, cancelRelease := context.WithTimeoutCause(ctx, requestTimeout, errTimeout)
	defer cancelRelease()
	if err := g.unlock(releaseCtx); err != nil {
		a.recordError(normalizeTimeout(releaseCtx, err))
	}
	return grantedAt
}

// normalizeTimeout returns errTimeout if ctx timed out, and err otherwise. Each client library
// reports timeouts with a different error.
func normalizeTimeout(ctx context.Context, err error) error {
	if errors.Is(context.Cause(ctx), errTimeout) {
		return errTimeout
	}
	return err
}
