package acceptance

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/access"
)

// actor is a goroutine that runs random client operations on one host.
type actor struct {
	*workload
	*appHost
	rand   *rand.Rand
	number int // Distinguishes the actors of a host.
	// lastElectors contains the actor's latest elector for each Lease. Only one goroutine uses it.
	lastElectors map[string]*elector
	// parent is the hold that the actor keeps while it acquires other locks, or nil.
	parent        *claim
	session       *client.Session // Nil selects the default session.
	mayBeClosed   bool            // Another actor closes the session or the client.
	preferredName string          // A name that the actor prefers, or empty.
}

type operation func(a *actor, ctx context.Context)

// acquisitions returns the operations that acquire a lock. They can also run while the actor keeps
// a parent hold.
func acquisitions() []choice[operation] {
	return []choice[operation]{
		{"lock", 6, (*actor).lock},
		{"with lock", 2, (*actor).withLock},
		{"lease", 3, (*actor).lease},
		{"at least", 1, (*actor).lockAtLeast},
		{"election", 1, (*actor).elect},
	}
}

func operations() []choice[operation] {
	return append(acquisitions(), []choice[operation]{
		{"lease of several names", 1, (*actor).leaseMultipleNames},
		{"take offered lease", 3, (*actor).takeOffer},
		{"HTTP lease", 3, (*actor).httpLease},
		{"keys", 4, (*actor).useKeys},
		{"delete a foreign hold", 1, (*actor).deleteForeignHold},
		{"job", 3, (*actor).runJob},
		{"job table", 1, (*actor).useJobTable},
		{"own session", 1, (*actor).useSession},
		{"stop a client", 2, (*actor).stopClient},
		{"repeated lock", 2, (*actor).lockRepeatedly},
		{"break", 4, (*actor).breakHold},
		{"set slots", 1, (*actor).setSlots},
		{"burst", 1, (*actor).burst},
		{"long queue", 1, (*actor).queueInOneSession},
		{"crowd", 1, (*actor).fillSemaphore},
		{"read", 4, (*actor).read},
		{"HTTP read", 1, (*actor).httpRead},
		{"history", 2, (*actor).queryHistory},
		{"listing", 2, (*actor).list},
		{"show session", 1, (*actor).showSession},
	}...)
}

// work runs random operations until end.
func (a *actor) work(ctx context.Context, end time.Time, maxPause time.Duration, choices []choice[operation]) {
	for pause(ctx, randomDuration(a.rand, maxPause)) && time.Now().Before(end) {
		choose(a.seed, a.rand, choices).value(a, ctx)
	}
}

// fork returns an actor for another goroutine.
func (a *actor) fork() *actor {
	child := *a
	child.rand = rand.New(rand.NewPCG(a.rand.Uint64(), 0))
	return &child
}

func (a *actor) chance(feature string) bool { return a.seed.chance(a.rand, feature) }

// requestContext returns the context for one request. It sometimes starts a network fault first, so
// that the fault overlaps the request. Faults between requests rarely expose bugs.
func (a *actor) requestContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.chance("fault during a request") && a.rand.IntN(8) == 0 {
		a.startRandomClientFault(ctx, a.rand, a.host)
	}
	limit := oneOf(a.rand, 10*time.Millisecond, time.Second, 2*time.Second, 2*time.Second)
	return context.WithTimeout(ctx, randomDuration(a.rand, limit))
}

// do runs one request and checks its result against the access rules. If verb is empty, the access
// rules are not checked.
func (a *actor) do(
	ctx context.Context, action string, verb access.Verb, names []string, f func(context.Context) error,
) error {
	ctx, cancel := a.requestContext(ctx)
	defer cancel()
	err := f(ctx)
	a.trace("client: %s: %s %v: error %v", a.host, action, names, err)
	switch {
	case verb == "":
	case err == nil:
		a.requirePermission(a.role, verb, action, names...)
	case errors.Is(err, client.ErrForbidden):
		a.count("forbidden")
		if a.allowed(a.role, verb, names...) {
			a.fail("wrongly forbidden", names[0], "%s: %s %v: %v", a.host, action, names, err)
		}
	}
	isExpected := errors.Is(err, client.ErrForbidden) || errors.Is(err, client.ErrAlreadyHeld) ||
		errors.Is(err, client.ErrWrongKind) || errors.Is(err, client.ErrNotHeld) || isMissingPool(err, names)
	if errors.Is(err, client.ErrInvalid) && !isExpected {
		a.fail("unexpected error", names[0], "%s: %s %v: %v", a.host, action, names, err)
	}
	return err
}

// pickName returns a lock name, usually one on which the actor has the given permission.
func (a *actor) pickName(verb access.Verb) string {
	if a.preferredName != "" && a.rand.IntN(4) > 0 {
		return a.preferredName
	}
	name := oneOf(a.rand, a.names...)
	for range 3 {
		if !a.allowed(a.role, verb, name) {
			name = oneOf(a.rand, a.names...)
		}
	}
	return name
}

// maxOwnLimit is the highest limit in a request for a semaphore other than largeSemaphore.
const maxOwnLimit = 5

// request describes an acquisition, independently of the API that sends it.
type request struct {
	names       []string
	mode        client.Mode
	slotLimit   int // Slots of a semaphore.
	slotCount   int // Slots requested; 0 requests one slot.
	priority    int
	value       string
	isTry       bool
	isLease     bool
	isCandidate bool
	isOffered   bool // Another actor has acquired the lease.
	minHold     time.Duration
	hasSchedule bool
	// prevToken is the highest token before the request. The granted token must be higher.
	prevToken uint64

	isForAnyItem bool // The request has the AnyItem option.

	inBackground bool                // The request has the BackgroundRelease option.
	earlier      []backgroundRelease // The client's pending releases before the request.
}

// newRequest returns a random request for one name.
func (a *actor) newRequest() request { return a.newRequestFor(a.pickName(access.Hold)) }

func (a *actor) newRequestFor(name string) request {
	req := request{names: []string{name}, mode: client.ModeExclusive, isTry: a.chance("try")}
	switch {
	case isSemaphore(req.names[0]):
		req.mode, req.slotLimit = client.ModeSlot, 3
		if a.chance("own limit") {
			req.slotLimit = 1 + a.rand.IntN(maxOwnLimit)
		}
		if a.chance("slot count") {
			req.slotCount = 1 + a.rand.IntN(req.slotLimit)
		}
		if req.names[0] == largeSemaphore {
			req.slotLimit = 2 * largeSemaphoreHolders
		}
	case a.chance("shared"):
		req.mode = client.ModeShared
	}
	if a.chance("priority") {
		req.priority = 1 + a.rand.IntN(3)
	}
	if a.chance("initial value") {
		req.value = fmt.Sprint("v", a.rand.IntN(100))
	}
	req.prevToken, req.earlier = a.oracle.newestToken(), a.pendingReleases()
	return req
}

// addNames extends a request to other names of the same kind.
func (a *actor) addNames(req *request) {
	for range 3 {
		name := a.pickName(access.Hold)
		if isSemaphore(name) == isSemaphore(req.names[0]) && !slices.Contains(req.names, name) {
			req.names = append(req.names, name)
		}
	}
}

// options returns the Go client's options for a request, plus some random ones.
func (a *actor) options(req request) []client.Option {
	options := []client.Option{client.Priority(req.priority), client.Value([]byte(req.value))}
	add := func(use bool, option client.Option) {
		if use {
			options = append(options, option)
		}
	}
	add(req.mode == client.ModeShared, client.Shared())
	add(req.mode == client.ModeSlot, client.Slots(req.slotLimit))
	add(req.slotCount > 0, client.SlotCount(req.slotCount))
	add(req.inBackground, client.BackgroundRelease())
	add(req.isForAnyItem, client.AnyItem())
	add(a.session != nil, client.InSession(a.session))
	add(a.chance("maximum wait") && !req.isTry, client.MaxWait(randomDuration(a.rand, 500*time.Millisecond)))
	add(a.chance("timeout"), client.Timeout(time.Millisecond+randomDuration(a.rand, time.Second)))
	add(a.chance("lock-delay"), client.LockDelay(randomDuration(a.rand, 500*time.Millisecond)))
	add(a.chance("stop on break") && !req.isLease, client.StopOnBreak())
	add(a.chance("on break") && !req.isLease, client.OnBreak(func(*client.BrokenError) { a.count("break callback") }))
	add(a.chance("on queued"), client.OnQueued(func(client.QueueInfo) { a.count("queued callback") }))
	preparation := randomDuration(a.rand, 100*time.Millisecond)
	add(a.rand.IntN(2) == 0, client.Prepare(func(ctx context.Context) {
		a.count("successor prepared")
		pause(ctx, preparation)
	}))
	reenterable := len(req.names) == 1 && req.mode != client.ModeSlot && !req.isLease && !req.hasSchedule
	if reenterable && !req.isForAnyItem && a.rand.IntN(3) > 0 {
		options = append(options, client.Reentrant())
		a.releases.startReentry(req, a.parent)
	}
	return options
}

// acquire runs one acquisition and checks its error.
func (a *actor) acquire(ctx context.Context, req request, f func(context.Context, ...client.Option) error) bool {
	options := a.options(req)
	if a.parent != nil && a.chance("parent by token") {
		// A child process has only its parent's token, not its context.
		ctx, options = context.Background(), append(options, client.Parent(a.parent.token))
	}
	err := a.do(ctx, "acquire", access.Hold, req.names, func(ctx context.Context) error { return f(ctx, options...) })
	if deadlock, ok := errors.AsType[*client.DeadlockError](err); ok {
		a.count("deadlock")
		for _, step := range deadlock.Cycle {
			if step.Name != "" {
				a.requirePermission(a.role, access.See, "a deadlock report", step.Name)
			}
		}
	}
	if errors.Is(err, client.ErrAlreadyHeld) && !a.ancestorHolds(req.names) {
		a.fail("already held", req.names[0], "%s: no ancestor holds %v, but: %v", a.host, req.names, err)
	}
	return err == nil
}

func (a *actor) ancestorHolds(names []string) bool {
	for p := a.parent; p != nil; p = p.parent {
		if slices.ContainsFunc(names, func(name string) bool { return slices.Contains(p.names, name) }) {
			return true
		}
	}
	return false
}

// goHold is a lock, leadership or lease of the Go client.
type goHold interface {
	validity
	Token() uint64
	Context() context.Context
	PreviousResult() client.Result
}

// registerClaim registers a hold of the Go client with the oracle.
func (a *actor) registerClaim(req request, hold goHold, slot int) *claim {
	c := &claim{
		request: req, hold: hold, done: hold.Context().Done(), host: a.host, token: hold.Token(), slot: slot,
		ttl: a.ttl, parent: a.parent,
	}
	if !req.isOffered {
		c.previous = new(hold.PreviousResult())
		a.checkOrder("grant", req.earlier)
	}
	if req.isLease {
		c.ttl = maxLeaseTTL
	} else {
		c.hold = &gracePeriodValidity{validity: hold}
	}
	a.oracle.register(c)
	if a.mayBeClosed && !req.isLease {
		a.oracle.allowExit(c.token)
	}
	return c
}

// holdClaim keeps a hold for a random time. If an operator has requested its end (a break),
// holdClaim usually keeps it for as long as the client library allows, like a job that does not
// stop voluntarily.
func (a *actor) holdClaim(ctx context.Context, c *claim) {
	ctx = context.WithoutCancel(ctx)
	pause(ctx, randomDuration(a.rand, time.Second/oneOf[time.Duration](a.rand, 1, 5, 5, 50)))
	if a.oracle.grantOf(c.token).broken && a.rand.IntN(4) > 0 {
		a.awaitBreakEnd(ctx, c)
	}
}

// awaitBreakEnd waits until the client ends a broken hold, or until the deadline for doing so has
// passed.
func (a *actor) awaitBreakEnd(ctx context.Context, c *claim) {
	deadline := time.Now().Add(max(c.ttl, maxGrace) + time.Second)
	for c.hold.Err() == nil && time.Now().Before(deadline) {
		pause(ctx, checkInterval)
	}
	// A stuck holder does not even unlock, so the leader has to end the hold.
	for stuck := a.chance("stuck holder"); stuck && time.Now().Before(deadline); pause(ctx, checkInterval) {
		stuck = a.oracle.grantOf(c.token).endedAt.IsZero()
	}
}
