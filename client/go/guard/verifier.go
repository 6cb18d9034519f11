package guard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes" //nolint:depguard // the client links it too
)

const (
	// queryTimeout limits a query, because the context of an HTTP request usually has no deadline.
	queryTimeout = 10 * time.Second

	// maxQueryDelay limits how long a query waits for the previous one, so that a distant cluster
	// does not cost a request two round trips.
	maxQueryDelay = 5 * time.Millisecond
)

var (
	errInvalidName = errors.New("guard: invalid lock name")

	// errSharedQuery reports a failure that the context or the token of another caller may have
	// caused. Each caller then queries on its own.
	errSharedQuery = errors.New("shared query failed")
)

type validFunc = func(ctx context.Context, lock string, tokens []uint64) ([]uint64, error)

// A verifier checks tokens with the cluster. The callers that arrive during a query for their lock
// share the next query. They cannot use the running one, whose result may predate a grant or a
// release that they have seen. The zero value is ready to use.
type verifier struct {
	mu     sync.Mutex        // guards latest, and the queries until they have started
	latest map[string]*query // the newest unfinished query for each lock
}

// A query checks the tokens of one or more callers. The first of them runs it.
type query struct {
	tokens     []uint64
	hasStarted bool

	done    chan struct{} // closed when the fields below are final
	holders []uint64      // the valid tokens, sorted
	err     error         // nil or errSharedQuery
}

// verify returns an error unless token holds lock at some time during the call.
func (v *verifier) verify(ctx context.Context, valid validFunc, lock string, token uint64) error {
	if err := locktypes.ValidateName(lock); err != nil {
		return fmt.Errorf("%w: %w", errInvalidName, err)
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	holders, err := v.share(ctx, valid, lock, token)
	if errors.Is(err, errSharedQuery) {
		holders, err = sortedHolders(ctx, valid, lock, []uint64{token})
	}
	if err != nil {
		return fmt.Errorf("guard: check holders of %q: %w", lock, err)
	}
	if _, isValid := slices.BinarySearch(holders, token); !isValid {
		return fmt.Errorf("%w: %d does not hold the lock %q", ErrStale, token, lock)
	}
	return nil
}

// share returns the result of a query that includes token and starts after the call.
func (v *verifier) share(ctx context.Context, valid validFunc, lock string, token uint64) ([]uint64, error) {
	q, previous := v.join(lock, token)
	if q == previous {
		select {
		case <-q.done:
			return q.holders, q.err
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	defer v.finish(lock, q)
	if previous != nil {
		select {
		case <-previous.done:
		case <-time.After(maxQueryDelay):
		case <-ctx.Done():
		}
	}
	tokens := v.start(q)
	holders, err := sortedHolders(ctx, valid, lock, tokens)
	if err == nil {
		q.holders, q.err = holders, nil
	} else if len(tokens) > 1 && ctx.Err() == nil {
		err = errSharedQuery
	}
	return holders, err
}

// join adds token to the query for lock that has not started. It also returns the query that was
// the newest before. If the two differ, the caller must run q.
func (v *verifier) join(lock string, token uint64) (q, previous *query) {
	v.mu.Lock()
	defer v.mu.Unlock()
	previous = v.latest[lock]
	q = previous
	if q == nil || q.hasStarted {
		if v.latest == nil {
			v.latest = make(map[string]*query)
		}
		q = &query{done: make(chan struct{}), err: errSharedQuery}
		v.latest[lock] = q
	}
	q.tokens = append(q.tokens, token)
	return q, previous
}

// start closes q to further callers, and returns its distinct tokens.
func (v *verifier) start(q *query) []uint64 {
	v.mu.Lock()
	q.hasStarted = true
	v.mu.Unlock()
	slices.Sort(q.tokens)
	return slices.Compact(q.tokens)
}

func (v *verifier) finish(lock string, q *query) {
	v.mu.Lock()
	if v.latest[lock] == q {
		delete(v.latest, lock)
	}
	v.mu.Unlock()
	close(q.done)
}

// A queryContext hides the values of a caller's context. If they affected a shared query, such as
// by selecting a tenant, the query could admit the token of another caller.
type queryContext struct{ context.Context }

// Value returns only a trace span, and the context that verify has derived, by which package
// context finds the cause of a cancellation.
func (c queryContext) Value(key any) any {
	switch v := c.Context.Value(key).(type) {
	case interface{ IsRecording() bool }:
		return v
	case context.Context:
		if v.Done() == c.Done() {
			return v
		}
	}
	return nil
}

func sortedHolders(ctx context.Context, valid validFunc, lock string, tokens []uint64) ([]uint64, error) {
	holders, err := valid(queryContext{ctx}, lock, tokens)
	return slices.Sorted(slices.Values(holders)), err
}
