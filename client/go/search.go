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
	// dialPatience is how long it may take to connect to an address.
	dialPatience = 3 * time.Second

	// hedge is how long it may take before another address is tried beside it.
	hedge = 250 * time.Millisecond

	// welcomePatience is how long a node that is connected may take until its Welcome. A node that has thousands to welcome is not helped by
	// those who begin anew, and other nodes are tried meanwhile.
	welcomePatience = 30 * time.Second

	// welcomeSlow is how long it may take until another one is tried beside it, where nothing is held.
	welcomeSlow = time.Second

	// roundPause and roundPauseMax bound the pause before an address that failed is tried again, which doubles each time.
	roundPause    = 50 * time.Millisecond
	roundPauseMax = 2 * time.Second

	// betterPatience is how long a node that is preferred may take to be connected to in place of another one.
	betterPatience = 200 * time.Millisecond
)

// connect returns a link to a node other than avoid (unless there is but one), a preferred one if it can be had at once. It tries the next
// address when one has failed, or is slow. An address that failed is tried again while others have not answered yet; when all have failed,
// so has connect. If all refused for good, the error wraps an *Error.
//
// slow is how long a node that is connected may take until another one is tried beside it. Most likely it is busy with all the clients of
// a node that died, and a second connection would be more work for the same cluster.
//
// A link to a replaceable cluster is returned only after every address has been tried.
func (d *directory) connect(ctx context.Context, avoid uint64, slow time.Duration) (*link, error) {
	trying, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &search{dir: d, avoid: avoid, slow: slow, news: make(chan news)}
	for _, address := range d.order(avoid) {
		s.places = append(s.places, &place{address: address})
	}
	next := time.NewTimer(0)
	defer next.Stop()
	defer func() { s.setFallback(nil) }()
	for !s.failed() {
		p, wait := s.next(time.Now())
		next.Reset(wait)
		select {
		case <-next.C:
			if s.fallback != nil && (p == nil || p.fails > 0) {
				return s.takeFallback(), nil
			}
			if p != nil {
				s.try(trying, p)
			}
		case n := <-s.news:
			l := s.take(n)
			if l == nil {
				continue
			}
			if d.isReplaceable() {
				s.setFallback(l)
				continue
			}
			if time.Since(n.place.began) < hedge { // else the cluster is busy
				if better := d.toBetter(ctx, l.welcome.Node, avoid); better != nil {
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
	return nil, s.fail(ctx)
}

// fail returns the error of a search that has failed. The avoided node may be the last one of its
// cluster, so a second search includes it and decides whether the client forgets that cluster.
func (s *search) fail(ctx context.Context) error {
	if s.avoid != 0 && slices.ContainsFunc(s.places, (*place).inOtherCluster) {
		s.keepCluster = true
		if l, err := s.dir.connect(ctx, 0, s.slow); err == nil {
			l.close()
		}
	}
	return s.error()
}

// search is one search for a node that takes a connection.
type search struct {
	dir    *directory
	avoid  uint64
	slow   time.Duration
	places []*place
	news   chan news

	fallback *link // to a node without a leader; used if no address leads to a cluster with one

	keepCluster bool // a node of the current cluster may be running although the search has failed
}

// setFallback replaces the fallback link and closes the previous one.
func (s *search) setFallback(l *link) {
	if s.fallback != nil {
		s.fallback.close()
	}
	s.fallback = l
}

// takeFallback passes the ownership of the fallback link to the caller.
func (s *search) takeFallback() *link {
	l := s.fallback
	s.fallback = nil
	return l
}

// place is an address in a search.
type place struct {
	address string
	open    bool      // an attempt is under way
	began   time.Time // the last one
	slowAt  time.Time // of an open one: when it is time to try another address
	again   time.Time // of others: when it may be tried again
	fails   int
	err     error // the last one
}

// inOtherCluster reports whether the last attempt has reached a node of another cluster.
func (p *place) inOtherCluster() bool {
	e, ok := errors.AsType[*Error](p.err)
	return ok && wire.Code(e.Code) == wire.WrongCluster
}

// news is what an attempt tells: that it has connected, or how it has ended.
type news struct {
	place     *place
	connected bool
	link      *link
	err       error
}

// failed reports whether every address has failed, and none may answer yet.
func (s *search) failed() bool {
	return !slices.ContainsFunc(s.places, func(p *place) bool { return p.open || p.fails == 0 })
}

// next returns the address to be tried next, nil if there is none, and in how long.
func (s *search) next(now time.Time) (next *place, wait time.Duration) {
	for _, p := range s.places {
		if p.open {
			wait = max(wait, p.slowAt.Sub(now))
		} else if next == nil || p.again.Before(next.again) {
			next = p
		}
	}
	if next == nil {
		return nil, time.Hour
	}
	return next, max(wait, next.again.Sub(now))
}

// try begins an attempt. It ends with ctx, or when it has told how it ended.
func (s *search) try(ctx context.Context, p *place) {
	p.open, p.began = true, time.Now()
	p.slowAt = p.began.Add(hedge)
	tell := func(n news) (heard bool) {
		select {
		case s.news <- n:
			return true
		case <-ctx.Done():
			return false
		}
	}
	s.dir.attempts.Go(func() {
		l, err := s.dir.open(ctx, p.address, true, func() { tell(news{place: p, connected: true}) })
		if !tell(news{place: p, link: l, err: err}) && l != nil {
			l.close()
		}
	})
}

// take takes what an attempt tells. It returns the link that is found.
func (s *search) take(n news) *link {
	p, now := n.place, time.Now()
	if n.connected {
		p.slowAt = now.Add(s.slow)
		return nil
	}
	s.dir.outcome(p.address, n.err)
	p.open, p.err = false, n.err
	p.again = now.Add(rand.N(min(roundPause<<min(p.fails, 16), s.slow, roundPauseMax)))
	p.fails++
	if n.err != nil {
		return nil
	}
	if n.link.welcome.Node == s.avoid && !s.dir.alone() {
		n.link.close()
		p.err, p.again = fmt.Errorf("%s is the node that is connected already", p.address), now.Add(roundPauseMax)
		return nil
	}
	for _, other := range s.places {
		if other.open && now.After(other.slowAt) {
			s.dir.outcome(other.address, errSilent)
		}
	}
	return n.link
}

// error returns why no address could be connected to.
func (s *search) error() error {
	round := &roundError{refused: true}
	for _, p := range s.places {
		e, ok := errors.AsType[*Error](p.err)
		round.refused = round.refused && ok && wire.Code(e.Code).Advice() == wire.Final
		round.errs = append(round.errs, p.err)
	}
	if slices.ContainsFunc(s.places, (*place).inOtherCluster) { // the cluster was restored or replaced
		if !s.keepCluster {
			s.dir.forget()
		}
		round.refused = false
	}
	return round
}

// roundError says that no node could be connected to.
type roundError struct {
	errs    []error
	refused bool // all of them said so, for good
}

func (e *roundError) Error() string {
	if len(e.errs) == 0 {
		return "no address is known"
	}
	return errors.Join(e.errs...).Error()
}

func (e *roundError) Unwrap() []error { return e.errs }
