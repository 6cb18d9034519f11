package acceptance

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

const (
	maxLeaseTTL = 2 * time.Second

	largeSemaphore        = "a/crowded-sem"
	largeSemaphoreHolders = 18
	largeValueSize        = 64 << 10 // Large enough that the values overflow a frame.
)

// leaseOffer is a reference to a lease that its holder no longer uses and offers to other actors.
type leaseOffer struct {
	request
	ref client.LeaseRef
}

func (a *actor) leaseTTL() time.Duration {
	if a.chance("short lease") {
		return a.shortTTL()
	}
	return oneOf(a.rand, time.Second, time.Second, maxLeaseTTL)
}

// shortTTL returns a TTL below one second.
func (a *actor) shortTTL() time.Duration {
	return randomDuration(a.rand, oneOf(a.rand, 20*time.Millisecond, 300*time.Millisecond, 999*time.Millisecond))
}

func (a *actor) newID() (id [16]byte) {
	binary.BigEndian.PutUint64(id[:], a.rand.Uint64()|1)
	binary.BigEndian.PutUint64(id[8:], a.rand.Uint64())
	return id
}

func (a *actor) lease(ctx context.Context) {
	req := a.newRequest()
	req.isLease = true
	if a.chance("several names") {
		a.addNames(&req)
	}
	acquire := a.client.AcquireLeaseAll
	if req.isTry {
		acquire = a.client.TryLeaseAll
	}
	var l *client.Lease
	acquired := a.acquire(ctx, req, func(ctx context.Context, options ...client.Option) (err error) {
		l, err = acquire(ctx, req.names, a.leaseTTL(), options...)
		return err
	})
	if acquired {
		a.useLease(ctx, req, l)
	}
}

// useLease holds and renews a lease, and then ends it in one of the possible ways.
func (a *actor) useLease(ctx context.Context, req request, l *client.Lease) {
	slot := l.Slot()
	if len(req.names) > 1 {
		slot = -1 // The slot number applies to only one of the names.
	}
	c := a.registerClaim(req, l, slot)
	a.runChildren(l.Context(), c)
	a.holdClaim(ctx, c)
	handle := l
	byReference := a.chance("by reference")
	if byReference {
		handle = a.client.Lease(l.Ref())
	}
	if a.chance("set value") {
		err := a.do(ctx, "set lease value", access.Hold, req.names, func(ctx context.Context) error {
			return handle.SetValue(ctx, fmt.Append(nil, "v", a.rand.IntN(100)))
		})
		a.countIf(err == nil, "lease value set")
	}
	if a.chance("renewal") && a.renew(ctx, req, handle) {
		a.holdClaim(ctx, c)
	}
	switch {
	case a.chance("takeover"):
		a.takeOver(ctx, req, handle)
	case a.chance("offer lease"):
		a.oracle.unregister(c)
		a.offer(leaseOffer{req, l.Ref()})
	case a.chance("delayed release"):
		a.oracle.expectReport(c.token, l, report{result: a.setResult(c, handle)})
		a.releaseAfter(ctx, req, l, handle)
	case a.rand.IntN(8) > 0: // Otherwise the lease expires.
		a.oracle.expectReport(c.token, l, report{result: a.setResult(c, handle)})
		a.release(ctx, req, func(ctx context.Context) error {
			err := handle.Release(ctx)
			a.countIf(err == nil && byReference, "lease released by reference")
			return err
		})
	}
}

// delayedRelease is a request to keep a lease's locks unavailable until a certain time.
type delayedRelease struct {
	token uint64
	until time.Time
}

// releaseAfter releases l with a delay, through another handle or through l itself.
func (a *actor) releaseAfter(ctx context.Context, req request, l, handle *client.Lease) {
	delay := randomDuration(a.rand, time.Second)
	a.oracle.addDelayedRelease(delayedRelease{l.Token(), earlier(time.Now().Add(delay), l.ValidUntil())})
	a.release(ctx, req, func(ctx context.Context) error { return handle.ReleaseAfter(ctx, delay) })
}

func (o *oracle) addDelayedRelease(r delayedRelease) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.delayedReleases = append(o.delayedReleases, r)
}

// checkDelayedReleases checks that no delayed release freed its locks early, whatever the result of
// the request was. A break cancels the delay.
func (o *oracle) checkDelayedReleases() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range o.delayedReleases {
		if g := o.grants[r.token]; g.endReason == client.EndReleased && !g.broken {
			o.w.count("delayed release")
			if g.endedAt.Before(r.until) {
				o.w.fail("delayed release", g.names[0], "token %d ended %v early", g.token, r.until.Sub(g.endedAt))
			}
		}
	}
}

func (a *actor) renew(ctx context.Context, req request, l *client.Lease) bool {
	err := a.do(ctx, "renew", access.Hold, req.names, func(ctx context.Context) error {
		return l.Renew(ctx, a.leaseTTL())
	})
	a.countIf(err == nil, "lease renewed")
	return err == nil
}

// takeOver replaces a lease with a new one. It retries once if the outcome is unknown.
func (a *actor) takeOver(ctx context.Context, req request, old *client.Lease) {
	req.prevToken = a.oracle.newestToken()
	var next *client.Lease
	takeOver := func(ctx context.Context) (err error) {
		next, err = old.TakeOver(ctx, a.leaseTTL())
		return err
	}
	err := a.do(ctx, "take over", access.Hold, req.names, takeOver)
	if e, ok := errors.AsType[*client.Error](err); ok && !e.Known {
		err = a.do(ctx, "take over again", access.Hold, req.names, takeOver)
	}
	if err != nil {
		return
	}
	if old.Slot() >= 0 && next.Slot() != old.Slot() {
		a.fail("slot changed", req.names[0], "the takeover of token %d changed slot %d to %d",
			old.Token(), old.Slot(), next.Slot())
	}
	a.useLease(ctx, req, next)
}

// fillSemaphore adds holders with large values to a semaphore until the list of holders exceeds the
// size of one response. It then acquires leases on that semaphore. This is expensive, so only a few
// runs do it.
func (a *actor) fillSemaphore(ctx context.Context) {
	if a.seed.newRand("crowds").IntN(6) > 0 || !a.allowed(a.role, access.Hold, largeSemaphore) ||
		a.fillStarted.Swap(true) {
		return
	}
	value := client.Value(make([]byte, largeValueSize))
	callCtx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for range largeSemaphoreHolders {
		if _, err := a.client.TryLease(callCtx, largeSemaphore, 2*maxLeaseTTL,
			client.Slots(2*largeSemaphoreHolders), value); err != nil {
			return
		}
	}
	a.count("crowd")
	var users sync.WaitGroup
	for range 4 {
		user := a.fork()
		user.preferredName = largeSemaphore
		users.Go(func() { oneOf(user.rand, user.httpLease, user.httpLease, user.lease)(ctx) })
	}
	users.Wait()
}

// offer makes a lease available to any host. If too many offers are pending, the offer is dropped
// and the lease expires.
func (a *actor) offer(o leaseOffer) {
	select {
	case a.offers <- o:
	default:
	}
}

// takeOffer renews, takes over or releases a lease that another actor offered.
func (a *actor) takeOffer(ctx context.Context) {
	var o leaseOffer
	for more := true; more && (o.names == nil || !a.oracle.grantOf(o.ref.Token).endedAt.IsZero()); {
		select {
		case o = <-a.offers:
		default:
			more = false
		}
	}
	if o.names == nil {
		return
	}
	o.ref.Name, o.prevToken, o.isOffered = oneOf(a.rand, o.names...), 0, true
	l := a.client.Lease(o.ref)
	switch a.rand.IntN(4) {
	case 0:
		isUnrenewed := errors.Is(l.Err(), client.ErrInvalid) // any other error means that it has ended
		a.oracle.allowReport(l.Token(), report{isLost: !isUnrenewed})
		a.release(ctx, o.request, l.Release)
	case 1:
		if a.renew(ctx, o.request, l) {
			a.useLease(ctx, o.request, l)
		}
	default:
		a.takeOver(ctx, o.request, l)
	}
}

// leaseMultipleNames acquires a lease on several names and offers it to other actors. The Go client
// has no such call, so this function uses the protocol directly, as the Python client does.
func (a *actor) leaseMultipleNames(ctx context.Context) {
	req := a.newRequest()
	req.isLease = true
	a.addNames(&req)
	id := a.newID()
	var token uint64
	err := a.do(ctx, "acquire raw lease", access.Hold, req.names, func(ctx context.Context) (err error) {
		metadata, err := (&wire.Metadata{Identity: a.host, Program: programOf(a.host)}).Encode()
		if err != nil {
			return err
		}
		// The option has no effect.
		var options []wire.Option
		if a.rand.IntN(4) == 0 {
			options = []wire.Option{{Tag: locktypes.TagLost}}
		}
		token, err = a.rawAcquire(ctx, &wire.Acquire{
			ID: 2, Names: req.names, Mode: req.mode, Limit: uint32(req.slotLimit), SlotCount: uint32(req.slotCount),
			Lease: id, LeaseTTL: a.leaseTTL(), Metadata: metadata, Options: options,
		})
		return err
	})
	if err == nil {
		a.countIf(len(req.names) > 1, "lease of several names")
		a.offer(leaseOffer{req, client.LeaseRef{Name: req.names[0], ID: id, Token: token}})
	}
}

// rawAcquire sends one acquisition in a new session, which is left to expire.
func (a *actor) rawAcquire(ctx context.Context, acquire *wire.Acquire) (token uint64, err error) {
	conn, err := a.dial(ctx, oneOf(a.rand, a.cluster.Endpoints()...))
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close() }()
	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return 0, err
	}
	reader := wire.NewReader(conn, wire.MaxFrameSize)
	exchange := func(messages ...wire.Message) (*wire.Reply, error) {
		var frames []byte
		var err error
		for _, m := range messages {
			if frames, err = wire.Append(frames, m); err != nil {
				return nil, errors.Join(client.ErrInvalid, err)
			}
		}
		for _, err = conn.Write(frames); err == nil; {
			var m wire.Message
			switch m, err = reader.Read(); m := m.(type) {
			case *wire.Reply:
				return m, nil
			case *wire.Failure:
				return nil, errors.New(m.Text)
			}
		}
		return nil, err
	}
	session := wire.ID(a.newID()).Private()
	opened, err := exchange(&wire.Hello{
		Magic: wire.Magic, MinVersion: wire.MinVersion, MaxVersion: wire.MaxVersion, Role: wire.RoleClient,
		Credential: a.credential(a.role),
	}, &wire.Open{ID: 1, Session: session, TTL: time.Second})
	if err != nil {
		return 0, err
	}
	acquire.Request = wire.Request{Session: wire.Ref{ID: session, Index: opened.Index}, Seq: 1}
	reply, err := exchange(acquire)
	if err != nil {
		return 0, err
	}
	if reply.Outcome.Code != wire.Granted {
		return 0, fmt.Errorf("not granted: %v", reply.Outcome.Code)
	}
	return reply.Outcome.Token, nil
}
