package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// dialTimeout is the timeout for dialing one address.
	dialTimeout = 3 * time.Second

	// maxRedials is how often connectToThird redials an address that leads to a node in use.
	maxRedials = 3

	// dialHedgeDelay is how long a dial may take before another address is tried concurrently.
	dialHedgeDelay = 250 * time.Millisecond

	// handshakeTimeout is the timeout for a node's Welcome message. It is long because a slow node
	// may be handling thousands of handshakes, and reconnecting would only add to its load. Other
	// nodes are tried in the meantime.
	handshakeTimeout = 30 * time.Second

	// handshakeHedgeDelay is how long a handshake may take before another node is tried
	// concurrently. A session that is already open uses the result of driver.connectWait in place
	// of this constant.
	handshakeHedgeDelay = time.Second

	// dialBackoff and maxDialBackoff are the limits of the exponential backoff for a failed
	// address.
	dialBackoff    = 50 * time.Millisecond
	maxDialBackoff = 2 * time.Second

	// preferredNodeTimeout is the timeout for connecting to a preferred node when a working link
	// already exists.
	preferredNodeTimeout = 200 * time.Millisecond
)

// connect returns a link to a node. It skips the node whose ID is avoidNode, unless the cluster has
// no other node. It chooses a preferred node if one responds quickly.
//
// It tries the next address when an attempt fails or is slow, and retries failed addresses while
// other attempts are still in flight. It returns an error once every address has failed. If all
// nodes rejected the client permanently, the error wraps an *Error.
//
// hedgeAfter is how long a handshake may take before another node is tried concurrently. A slow
// node is probably busy with the clients of a failed node, so hedging too early adds load to the
// cluster.
//
// If connect reaches a cluster that has never reported a leader, it first tries the remaining
// addresses in search of a cluster that has a leader; see replaceableLocked.
func (d *directory) connect(ctx context.Context, avoidNode uint64, hedgeAfter time.Duration) (*link, error) {
	start := time.Now()
	attemptCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &nodeSearch{dir: d, avoidNode: avoidNode, hedgeAfter: hedgeAfter, updates: make(chan attemptUpdate)}
	for _, address := range d.rankedAddresses(avoidNode) {
		s.candidates = append(s.candidates, &candidate{address: address})
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	defer func() { s.setFallback(nil) }()
	for !s.failed() {
		cand, wait := s.next(time.Now())
		timer.Reset(wait)
		select {
		case <-timer.C:
			if s.fallback != nil && (cand == nil || cand.failures > 0) {
				return s.takeFallback(), nil
			}
			if cand != nil {
				s.try(attemptCtx, cand)
			}
		case update := <-s.updates:
			l := s.handleUpdate(update)
			if l == nil {
				continue
			}
			if d.isReplaceable() {
				s.setFallback(l)
				continue
			}
			// Look for a preferred node only if this node responded quickly. A slow response
			// indicates a busy cluster.
			if time.Since(update.candidate.started) < dialHedgeDelay {
				if better := d.connectToBetter(ctx, l.welcome.Node, avoidNode); better != nil {
					l.close()
					return better, nil
				}
			}
			return l, nil
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	if s.fallback != nil {
		return s.takeFallback(), nil
	}
	err := s.fail(ctx)
	d.reportUnreachable(start, err)
	return nil, err
}

// connectToThird returns a link to a node other than that of current and the one with ID avoidNode.
// To limit the load on a cluster without a leader, it asks only the first node that responds within
// timeout. It returns nil if that node has no leader.
func (d *directory) connectToThird(ctx context.Context, current *link, avoidNode uint64, timeout time.Duration) *link {
	for _, address := range d.thirdNodeAddresses(current.welcome.Node, avoidNode) {
		for range 1 + maxRedials { // a load balancer may pick another node each time
			l, err := d.tryConnect(ctx, address, timeout)
			if err != nil {
				break
			}
			isInUse := l.welcome.Node == current.welcome.Node || l.welcome.Node == avoidNode
			if !isInUse && l.welcome.Leader != 0 {
				return l
			}
			l.close()
			if !isInUse {
				d.recordResult(address, errTimeout) // the next call asks another node
				return nil
			}
		}
	}
	return nil
}

// thirdNodeAddresses returns the addresses for connectToThird. Voters precede learners, which can
// all be partitioned from a working cluster.
func (d *directory) thirdNodeAddresses(currentNode, avoidNode uint64) []string {
	nodes, _ := d.members()
	var first, last []string
	for _, address := range d.rankedAddresses(avoidNode) {
		i := slices.IndexFunc(nodes, func(n wire.Node) bool { return n.Address == address })
		switch {
		case i >= 0 && nodes[i].ID == currentNode:
		case i >= 0 && !nodes[i].Voter, d.failedRecently(address):
			last = append(last, address)
		default:
			first = append(first, address)
		}
	}
	return append(first, last...)
}

// fail returns the error for a failed search. A failed search that reached a different cluster
// normally makes the client forget its current cluster. However, if the search skipped a node, that
// node may be the last one of the current cluster that is still running. In that case, fail runs a
// second search that includes the skipped node, and only the second search can make the client
// forget the cluster.
func (s *nodeSearch) fail(ctx context.Context) error {
	if s.avoidNode != 0 && slices.ContainsFunc(s.candidates, (*candidate).inOtherCluster) {
		s.keepCluster = true
		if l, err := s.dir.connect(ctx, 0, s.hedgeAfter); err == nil {
			l.close()
		}
	}
	return s.error()
}

// A nodeSearch is the state of one call to directory.connect.
type nodeSearch struct {
	dir        *directory
	avoidNode  uint64
	hedgeAfter time.Duration
	candidates []*candidate
	updates    chan attemptUpdate

	// fallback is a link to a node that reports no leader. It is used if no node with a leader is
	// found.
	fallback *link

	// keepCluster prevents the client from forgetting the current cluster when the search fails. It
	// is set if a node of that cluster may still be running.
	keepCluster bool
}

// setFallback replaces the fallback link and closes the previous one.
func (s *nodeSearch) setFallback(l *link) {
	if s.fallback != nil {
		s.fallback.close()
	}
	s.fallback = l
}

// takeFallback transfers ownership of the fallback link to the caller.
func (s *nodeSearch) takeFallback() *link {
	l := s.fallback
	s.fallback = nil
	return l
}

// A candidate is an address in a search.
type candidate struct {
	address  string
	inFlight bool      // an attempt is in flight
	started  time.Time // start of the latest attempt
	hedgeAt  time.Time // when to try another address, if inFlight
	retryAt  time.Time // when this address may be retried, if not inFlight
	failures int
	err      error // error of the latest attempt
}

// inOtherCluster reports whether the latest attempt reached a node of another cluster.
func (cand *candidate) inOtherCluster() bool {
	e, ok := errors.AsType[*Error](cand.err)
	return ok && wire.Code(e.Code) == wire.WrongCluster
}

// An attemptUpdate reports that an attempt has dialed successfully or has finished.
type attemptUpdate struct {
	candidate *candidate
	dialed    bool
	link      *link
	err       error
}

// failed reports whether every address has failed and no attempt is in flight.
func (s *nodeSearch) failed() bool {
	return !slices.ContainsFunc(s.candidates, func(cand *candidate) bool { return cand.inFlight || cand.failures == 0 })
}

// next returns the candidate to try next and the delay before trying it. The candidate is nil if
// all are in flight.
func (s *nodeSearch) next(now time.Time) (next *candidate, wait time.Duration) {
	for _, cand := range s.candidates {
		if cand.inFlight {
			wait = max(wait, cand.hedgeAt.Sub(now))
		} else if next == nil || cand.retryAt.Before(next.retryAt) {
			next = cand
		}
	}
	if next == nil {
		return nil, time.Hour
	}
	return next, max(wait, next.retryAt.Sub(now))
}

// try starts an attempt to connect to cand.
func (s *nodeSearch) try(ctx context.Context, cand *candidate) {
	cand.inFlight, cand.started = true, time.Now()
	cand.hedgeAt = cand.started.Add(dialHedgeDelay)
	s.dir.startAttempt(ctx, cand, s.updates, func(onDialed func()) (*link, error) {
		return s.dir.open(ctx, cand.address, true, onDialed)
	})
}

// startAttempt calls open in a new goroutine, which exits once it has reported its result or ctx is
// canceled.
func (d *directory) startAttempt(
	ctx context.Context,
	cand *candidate,
	updates chan<- attemptUpdate,
	open func(onDialed func()) (*link, error),
) {
	report := func(update attemptUpdate) (delivered bool) {
		select {
		case updates <- update:
			return true
		case <-ctx.Done():
			return false
		}
	}
	d.tasks.start(func() {
		l, err := open(func() { report(attemptUpdate{candidate: cand, dialed: true}) })
		if !report(attemptUpdate{candidate: cand, link: l, err: err}) && l != nil {
			l.close()
		}
	})
}

// handleUpdate records an update. It returns the link if the attempt produced a usable one.
func (s *nodeSearch) handleUpdate(update attemptUpdate) *link {
	cand, now := update.candidate, time.Now()
	if update.dialed {
		cand.hedgeAt = now.Add(s.hedgeAfter)
		return nil
	}
	s.dir.recordResult(cand.address, update.err)
	cand.inFlight, cand.err = false, update.err
	cand.retryAt = now.Add(rand.N(min(dialBackoff<<min(cand.failures, 16), s.hedgeAfter, maxDialBackoff)))
	cand.failures++
	if update.err != nil {
		return nil
	}
	if update.link.welcome.Node == s.avoidNode && !s.dir.isSingleNode() {
		update.link.close()
		cand.err = fmt.Errorf("skipped %s: the node is already in use or did not respond", cand.address)
		cand.retryAt = now.Add(maxDialBackoff)
		return nil
	}
	for _, other := range s.candidates {
		if other.inFlight && now.After(other.hedgeAt) {
			s.dir.recordResult(other.address, errTimeout)
		}
	}
	return update.link
}

// error returns the combined error of all candidates.
func (s *nodeSearch) error() error {
	connErr := &connectError{rejected: true}
	for _, cand := range s.candidates {
		e, ok := errors.AsType[*Error](cand.err)
		isFinal := (ok && wire.Code(e.Code).RetryPolicy() == wire.Final) || errors.Is(cand.err, errPlaintextCredential)
		connErr.rejected = connErr.rejected && isFinal
		connErr.errs = append(connErr.errs, cand.err)
	}
	if slices.ContainsFunc(s.candidates, (*candidate).inOtherCluster) { // the cluster was restored or replaced
		if !s.keepCluster {
			s.dir.forgetCluster()
		}
		connErr.rejected = false
	}
	return connErr
}

// A connectError reports that no node accepted a connection.
type connectError struct {
	errs     []error
	rejected bool // every node rejected the client permanently
}

func (e *connectError) Error() string {
	if len(e.errs) == 0 {
		return "no known node address"
	}
	return errors.Join(e.errs...).Error()
}

func (e *connectError) Unwrap() []error { return e.errs }
