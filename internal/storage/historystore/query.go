package historystore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

const (
	// MaxLimit is the default and the maximum of Query.Limit.
	MaxLimit = 10_000
	// QueryTimeout is the maximum duration of a query, including its wait for other queries.
	QueryTimeout = 10 * time.Second

	maxQueries = 2 // concurrent queries
)

// ErrTimeout is returned by a query that exceeds [QueryTimeout].
var ErrTimeout = errors.New("history query timed out: the disk is slow or other queries are running")

// Query selects records. The zero value selects all records.
type Query struct {
	Name   string // exact lock name; empty matches all names
	Prefix string // prefix of the lock name
	Search string // text that the lock name must contain, ignoring case
	// Since and Until select the records that overlap this period. A zero time means no bound.
	Since, Until time.Time
	// EndReasons, if not empty, selects holds and their summaries by end reason, and excludes
	// waits. Broken also selects holds that ended for another reason while a break was pending.
	EndReasons []locktable.EndReason
	// Outcomes, if not empty, selects holds by outcome, and excludes waits. Succeeded also selects
	// all summaries of holds, although these may count holds without an outcome.
	Outcomes []locktypes.Outcome
	// Latest selects only the last matching hold and the last summary of each lock, and no waits.
	Latest bool
	// Visible, if not nil, reports whether the caller may see a lock. It is called on another
	// goroutine, possibly after a canceled query has returned.
	Visible func(name string) bool
	// Exclude, if not nil, reports whether to omit a record that matches the other fields. It is
	// called like Visible.
	Exclude func(*Record) bool
	// Limit is the maximum length of each list in the result. The records that ended last are kept.
	Limit int
}

// MatchesOutcome reports whether q selects holds with the given outcome.
func (q *Query) MatchesOutcome(outcome locktypes.Outcome) bool {
	return len(q.Outcomes) == 0 || slices.Contains(q.Outcomes, outcome)
}

// selectsOnlyUnfinished reports whether q selects only holds that failed or were interrupted.
func (q *Query) selectsOnlyUnfinished() bool {
	return !q.MatchesOutcome(locktypes.Succeeded) && !q.MatchesOutcome(locktypes.NoOutcome)
}

// selectsKind reports whether q can select records of a kind.
func (q *Query) selectsKind(kind Kind) bool {
	switch kind {
	case Hold:
		return true
	case HoldSummary:
		return q.MatchesOutcome(locktypes.Succeeded)
	default:
		return len(q.EndReasons) == 0 && len(q.Outcomes) == 0 && !q.Latest
	}
}

// Result is the result of a [Query]. Each list of records is ordered by their end, oldest first.
// Package holdorder defines that order if the clock was wrong.
type Result struct {
	Holds, FailedWaits, HoldSummaries, WaitSummaries []Record
	// Truncated reports, for each Kind, whether Query.Limit excluded older records.
	Truncated [numKinds]bool
	// Coverage lists, in order, the periods for which the store has every matching record that
	// ended in them. It is not restricted to the period of the query, because a hold that overlaps
	// that period may have ended in a later gap. Records outside these periods are returned too.
	Coverage []Period
}

// Covers reports whether t is within the coverage.
func (r *Result) Covers(t time.Time) bool {
	return slices.ContainsFunc(r.Coverage, func(p Period) bool { return !t.Before(p.From) && !t.After(p.To) })
}

// Period is a range of wall-clock time that includes both ends.
type Period struct{ From, To time.Time }

// Query returns the matching records, including those that are not written yet. Unreadable files
// are not an error; their periods are missing from the coverage. Query returns when ctx is done,
// even if the disk hangs.
func (s *Store) Query(ctx context.Context, q Query) (Result, error) {
	if q.Limit < 0 || q.Limit > MaxLimit {
		return Result{}, fmt.Errorf("invalid history limit %d (maximum: %d)", q.Limit, MaxLimit)
	}
	return runQuery(ctx, s, func(ctx context.Context) (Result, error) { return s.scan(ctx, &q), nil })
}

// runQuery calls read, which may block on the disk, within the limits on the number and duration of
// queries.
func runQuery[T any](ctx context.Context, s *Store, read func(context.Context) (T, error)) (zero T, _ error) {
	ctx, cancel := context.WithTimeoutCause(ctx, QueryTimeout, ErrTimeout)
	defer cancel()
	select {
	case <-s.loaded:
	case <-ctx.Done():
		return zero, context.Cause(ctx)
	}
	select {
	case s.queries <- struct{}{}:
	case <-ctx.Done():
		return zero, context.Cause(ctx)
	}
	var result T
	done := make(chan error, 1)
	go func() {
		defer func() { <-s.queries }()
		var err error
		result, err = read(ctx)
		done <- err
	}()
	select {
	case err := <-done:
		if ctx.Err() == nil {
			return result, err
		}
	case <-ctx.Done():
	}
	return zero, context.Cause(ctx)
}

// scan runs a query. The result is incomplete if ctx is done.
func (s *Store) scan(ctx context.Context, q *Query) Result {
	if q.Name != "" {
		// After a start, every file is being read for its index. Do not read them a second time.
		select {
		case <-s.indexed:
		case <-ctx.Done():
			return Result{}
		}
	}
	now := time.Now()
	oldest := now.Add(-s.opts.Retention).UnixNano()
	c := newCollector(q, oldest)
	segments, queued := s.snapshot()
	c.superseded = s.findSuperseded(ctx, c, segments, queued)
	// The upper bound matters only if the wall clock was set back.
	coverage := []span{{from: oldest - 1, to: time.Now().UnixNano()}}
	for t := range numTiers {
		if t != notable && len(q.EndReasons) > 0 && !slices.ContainsFunc(q.EndReasons, isRoutine) {
			break
		}
		spans := c.addFrames(queued[t])
		for _, seg := range slices.Backward(segments[t]) {
			if ctx.Err() != nil {
				return Result{}
			}
			if seg.index != nil && !c.needs(seg.index) {
				spans = append(spans, seg.index.coverage...)
				continue
			}
			frames, skipped := s.readMatching(seg, q)
			spans = append(spans, skipped...)
			spans = append(spans, c.addFrames(frames)...)
		}
		coverage = intersect(coverage, union(spans))
	}
	result := c.result()
	for _, p := range coverage {
		result.Coverage = append(result.Coverage, Period{From: time.Unix(0, p.from+1), To: time.Unix(0, p.to)})
	}
	return result
}

func isRoutine(reason locktable.EndReason) bool { return !isNotable(reason) }

// snapshot returns the segments and the unwritten frames of each tier. Each record is in exactly
// one of them.
func (s *Store) snapshot() (segments [numTiers][]segment, queued [numTiers][]frame) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for t := range numTiers {
		q := &s.recorder.queues[t]
		queued[t] = append(slices.Clone(q.sealed), q.open)
	}
	queued[busy] = append(queued[busy], frame{payload: s.recorder.appendSummaries(nil)})
	return s.snapshotLocked(), queued
}

// unixNano converts t, and clamps it to the range of int64.
func unixNano(t time.Time) int64 {
	if t.Before(time.Unix(0, math.MinInt64)) {
		return math.MinInt64
	}
	if t.After(time.Unix(0, math.MaxInt64)) {
		return math.MaxInt64
	}
	return t.UnixNano()
}
