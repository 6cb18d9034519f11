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

// actor is one goroutine of the workload.
type actor struct {
	*workload
	*appHost
	rand          *rand.Rand
	parent        *claim          // The hold under which the actor runs, or nil.
	session       *client.Session // Nil selects the default session.
	preferredName string          // A name that the actor prefers, or empty.
}

type operation func(a *actor, ctx context.Context)

// acquisitions are the operations that can also run under another hold.
func acquisitions() []choice[operation] {
	return []choice[operation]{
		{"lock", 6, (*actor).lock},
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
		{"own session", 1, (*actor).useSession},
		{"break", 4, (*actor).breakHold},
		{"set slots", 1, (*actor).setSlots},
		{"burst", 1, (*actor).burst},
		{"crowd", 1, (*actor).fillSemaphore},
		{"read", 4, (*actor).read},
		{"HTTP read", 1, (*actor).httpRead},
	}...)
}

// work runs random operations until end.
func (a *actor) work(ctx context.Context, end time.Time) {
	choices := operations()
	for pause(ctx, upTo(a.rand, 150*time.Millisecond)) && time.Now().Before(end) {
		choose(a.swarm, a.rand, choices).value(a, ctx)
	}
}

// fork returns an actor for another goroutine.
func (a *actor) fork() *actor {
	child := *a
	child.rand = rand.New(rand.NewPCG(a.rand.Uint64(), 0))
	return &child
}

func (a *actor) chance(feature string) bool { return a.swarm.chance(a.rand, feature) }

// requestContext returns the context for one request. It sometimes starts a fault first, because
// faults between requests rarely expose bugs.
func (a *actor) requestContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.chance("fault during a request") && a.rand.IntN(8) == 0 {
		a.startRandomClientFault(ctx, a.rand, a.host)
	}
	limit := oneOf(a.rand, 10*time.Millisecond, time.Second, 2*time.Second, 2*time.Second)
	return context.WithTimeout(ctx, upTo(a.rand, limit))
}

// do runs one request and checks its error against the access rules, unless verb is empty.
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
	if errors.Is(err, client.ErrInvalid) || errors.Is(err, client.ErrUnauthenticated) {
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

// request describes an acquisition, independently of the API that sends it.
type request struct {
	names      []string
	mode       client.Mode
	limit      int // Slots of a semaphore.
	count      int // Slots requested; 0 means one.
	priority   int
	value      string
	try        bool
	lease      bool
	minHold    time.Duration
	tokenFloor uint64 // The granted token must be higher.
}

// newRequest returns a random request for one name.
func (a *actor) newRequest() request {
	q := request{names: []string{a.pickName(access.Hold)}, mode: client.ModeExclusive, try: a.chance("try")}
	switch {
	case isSemaphore(q.names[0]):
		q.mode, q.limit = client.ModeSlot, 3
		if a.chance("slot count") {
			q.count = 1 + a.rand.IntN(q.limit)
		}
		if q.names[0] == largeSemaphore {
			q.limit = 2 * largeSemaphoreHolders
		}
	case a.chance("shared"):
		q.mode = client.ModeShared
	}
	if a.chance("priority") {
		q.priority = 1 + a.rand.IntN(3)
	}
	if a.chance("initial value") {
		q.value = fmt.Sprint("v", a.rand.IntN(100))
	}
	q.tokenFloor = a.oracle.newestToken()
	return q
}

// addNames extends a request to other names of the same kind.
func (a *actor) addNames(q *request) {
	for range 3 {
		name := a.pickName(access.Hold)
		if isSemaphore(name) == isSemaphore(q.names[0]) && !slices.Contains(q.names, name) {
			q.names = append(q.names, name)
		}
	}
}

// options returns the Go client's options for a request, plus some random ones.
func (a *actor) options(q request) []client.Option {
	options := []client.Option{client.Priority(q.priority), client.Value([]byte(q.value))}
	add := func(use bool, option client.Option) {
		if use {
			options = append(options, option)
		}
	}
	add(q.mode == client.ModeShared, client.Shared())
	add(q.mode == client.ModeSlot, client.Slots(q.limit))
	add(q.count > 0, client.SlotCount(q.count))
	add(a.session != nil, client.InSession(a.session))
	add(a.chance("maximum wait"), client.MaxWait(upTo(a.rand, 500*time.Millisecond)))
	add(a.chance("lock-delay"), client.LockDelay(upTo(a.rand, 500*time.Millisecond)))
	add(a.chance("stop on break"), client.StopOnBreak())
	add(a.chance("on break"), client.OnBreak(func(*client.BrokenError) { a.count("break callback") }))
	add(a.chance("on queued"), client.OnQueued(func(client.QueueInfo) { a.count("queued callback") }))
	preparation := upTo(a.rand, 100*time.Millisecond)
	add(a.rand.IntN(2) == 0, client.Prepare(func(ctx context.Context) {
		a.count("successor prepared")
		pause(ctx, preparation)
	}))
	reenterable := len(q.names) == 1 && q.mode != client.ModeSlot && !q.lease
	add(reenterable && a.rand.IntN(3) > 0, client.Reentrant())
	return options
}

// acquire runs one acquisition and checks its error.
func (a *actor) acquire(ctx context.Context, q request, f func(context.Context, ...client.Option) error) bool {
	options := a.options(q)
	if a.parent != nil && a.chance("parent by token") {
		// A child process has only its parent's token, not its context.
		ctx, options = context.Background(), append(options, client.Parent(a.parent.token))
	}
	err := a.do(ctx, "acquire", access.Hold, q.names, func(ctx context.Context) error { return f(ctx, options...) })
	if deadlock, ok := errors.AsType[*client.DeadlockError](err); ok {
		a.count("deadlock")
		for _, step := range deadlock.Cycle {
			if step.Name != "" {
				a.requirePermission(a.role, access.See, "a deadlock report", step.Name)
			}
		}
	}
	if errors.Is(err, client.ErrAlreadyHeld) && !a.ancestorHolds(q.names) {
		a.fail("already held", q.names[0], "%s: no ancestor holds %v, but: %v", a.host, q.names, err)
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
}

// claim registers a hold of the Go client with the oracle.
func (a *actor) claim(q request, hold goHold, slot int) *claim {
	c := &claim{
		request: q, hold: hold, done: hold.Context().Done(), host: a.host, token: hold.Token(), slot: slot,
		ttl: a.ttl, parent: a.parent,
	}
	if q.lease {
		c.ttl = maxLeaseTTL
	} else {
		c.hold = &graceAware{validity: hold}
	}
	a.oracle.register(c)
	return c
}

// holdClaim holds a claim for a random time. If the hold has been broken, it often continues for as
// long as the client allows, like a job that would not have finished by itself.
func (a *actor) holdClaim(ctx context.Context, c *claim) {
	ctx = context.WithoutCancel(ctx)
	pause(ctx, upTo(a.rand, time.Second/oneOf[time.Duration](a.rand, 1, 5, 5, 50)))
	if a.oracle.grantOf(c.token).broken && a.rand.IntN(4) > 0 {
		a.awaitBreakEnd(ctx, c)
	}
}

// awaitBreakEnd waits until the client ends a broken hold, or until the deadline for doing so has
// passed.
func (a *actor) awaitBreakEnd(ctx context.Context, c *claim) {
	deadline := time.Now().Add(max(c.ttl, maxGrace) + time.Second)
	for c.hold.Err() == nil && time.Now().Before(deadline) {
		pause(ctx, auditPeriod)
	}
	// A stuck holder does not even unlock, so the leader has to end the hold.
	for stuck := a.chance("stuck holder"); stuck && time.Now().Before(deadline); pause(ctx, auditPeriod) {
		stuck = a.oracle.grantOf(c.token).ended.IsZero()
	}
}
