//go:build unix

package clients_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/test/clients"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestMain lets the test binary act as its own driver, so the race detector and planted bugs also
// apply to the client under test.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "driver" {
		new(goDriver).run()
		return
	}
	m.Run()
}

func TestGo(t *testing.T) {
	tier.System(t)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("GORACE", "halt_on_error=1")
	clients.Run(t, self, "driver")
}

type goDriver struct {
	client    *client.Client
	hooks     blockingHooks
	holds     sync.Map // maps a request ID to a *client.Lock or a *client.Lease
	finishers sync.Map // maps a finishKey to the function that the finish operation calls
}

func (d *goDriver) connect(r clients.Request) error {
	env, err := client.ConfigFromEnv()
	if err != nil {
		return err
	}
	config := client.Config{
		Endpoints:      r.Endpoints,
		Prefer:         client.Preference(r.Prefer),
		TTL:            ttl(r),
		RequestTimeout: millis(r.TimeoutMillis),
		Identity:       r.Identity,
		Program:        r.Program,
		Credential:     []byte(r.Credential),
		Insecure:       r.Insecure,
		TLS:            env.TLS,
		CAFile:         cmp.Or(r.CAFile, env.CAFile),
		CertFile:       r.CertFile, KeyFile: r.KeyFile, CredentialFile: r.CredentialFile,
	}
	d.hooks.install(r, &config)
	d.client, err = client.New(config)
	return err
}

func (d *goDriver) run() {
	cancels := map[int]context.CancelFunc{}
	for requests := json.NewDecoder(os.Stdin); ; {
		var r clients.Request
		if requests.Decode(&r) != nil {
			return
		}
		switch r.Op {
		case "connect":
			write(r, clients.Response{}, d.connect(r))
		case "cancel":
			cancels[r.TargetID]()
			write(r, clients.Response{}, nil)
		default:
			ctx, cancel := context.WithCancel(d.parentContext(r))
			cancels[r.ID] = cancel
			go func() {
				resp, err := d.handle(ctx, r)
				write(r, resp, err)
			}()
		}
	}
}

// parentContext returns the context of the request's parent lock, if it has one.
func (d *goDriver) parentContext(r clients.Request) context.Context {
	hold, _ := d.holds.Load(r.Parent)
	if parent, ok := hold.(*client.Lock); ok {
		return parent.Context()
	}
	return context.Background()
}

func write(r clients.Request, resp clients.Response, err error) {
	resp.ID = r.ID
	if err != nil {
		resp.Error, resp.Message = apitypes.LookupError(err).Code, err.Error()
		resp.Kind = errorKind(err)
	}
	if e, ok := errors.AsType[*client.Error](err); ok {
		resp.Identity = e.Holder
	}
	if broken, ok := errors.AsType[*client.BrokenError](err); ok {
		resp.Operator = operator(broken)
	}
	if errors.Is(err, client.ErrClosed) {
		resp.Error = "closed"
	} else if errors.Is(err, context.Canceled) {
		resp.Error = "cancelled"
	} else if errors.Is(err, client.ErrSkipped) {
		resp.Error = "skipped"
	} else if errors.Is(err, client.ErrMissed) {
		resp.Error = "missed"
	} else if errors.Is(err, client.ErrTimeLimit) {
		resp.Error = "time-limit"
	} else if errors.Is(err, client.ErrAlreadyHeld) {
		resp.Error = "already-held"
	} else if errors.Is(err, client.ErrSessionExpired) {
		resp.Error = "lost"
	} else if errors.Is(err, context.DeadlineExceeded) && r.DeadlineMillis > 0 {
		resp.Error = "deadline"
	} else if errors.Is(err, client.ErrOverloaded) {
		resp.Error = "unavailable"
	}
	if err := json.NewEncoder(os.Stdout).Encode(resp); err != nil {
		panic(err)
	}
}

// errorKind returns the names of all classes that err matches, of which there must be at most one.
func errorKind(err error) (kind string) {
	for class, name := range map[error]string{
		client.ErrNotAcquired: "busy", client.ErrLockLost: "lost",
		client.ErrUnavailable: "unavailable", client.ErrInvalid: "invalid",
	} {
		if errors.Is(err, class) {
			kind += name
		}
	}
	return kind
}

func operator(b *client.BrokenError) clients.Operator {
	if b == nil {
		return clients.Operator{}
	}
	return clients.Operator{By: b.By, ByAccount: b.Account, Reason: b.Reason}
}

func origin(o client.Origin) clients.Origin {
	return clients.Origin{Program: o.Program, Account: o.Account, TraceID: o.TraceID}
}

// withPrevious adds the description of the previous hold to the response to a grant.
func withPrevious(resp clients.Response, p client.Previous, r client.Result) clients.Response {
	resp.Previous, resp.PreviousOutcome = p.How.String(), r.Outcome.String()
	resp.PreviousExitCode = apitypes.NewResult(r).ExitCode
	return resp
}

// setResult passes the result in a release request to a lock or lease.
func setResult(r clients.Request, hold any) error {
	l, ok := hold.(interface{ SetResult(client.Result) error })
	if !ok || r.Outcome == "" {
		return nil
	}
	result := client.Result{Message: r.Text}
	result.Outcome, _ = apitypes.ParseOutcome(r.Outcome) // the client rejects an unknown outcome
	if r.ExitCode != nil {
		result.HasExitCode, result.ExitCode = true, *r.ExitCode
	}
	return l.SetResult(result)
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

func ttl(r clients.Request) time.Duration { return millis(r.TTLMillis) }

func (d *goDriver) options(r clients.Request) []client.Option {
	opts := []client.Option{client.Value([]byte(r.Value)), client.Priority(r.Priority)}
	if r.DelayMillis > 0 {
		opts = append(opts, client.LockDelay(millis(r.DelayMillis)))
	}
	if r.TimeoutMillis > 0 {
		opts = append(opts, client.Timeout(millis(r.TimeoutMillis)))
	}
	if r.Any {
		opts = append(opts, client.AnyItem())
	}
	if r.Shared {
		opts = append(opts, client.Shared())
	}
	if r.Background {
		opts = append(opts, client.BackgroundRelease())
	}
	if r.Reentrant {
		opts = append(opts, client.Reentrant())
	}
	if r.Slots > 0 {
		opts = append(opts, client.Slots(r.Slots), client.SlotCount(r.Count))
	}
	if r.WaitMillis != nil {
		opts = append(opts, client.MaxWait(time.Duration(*r.WaitMillis)*time.Millisecond))
	}
	if r.AtLeastMillis > 0 {
		opts = append(opts, client.AtLeast(millis(r.AtLeastMillis)))
	}
	if r.Every != "" {
		opts = append(opts, client.Every(r.Every))
	}
	if r.Attempts != 0 {
		opts = append(opts, client.Attempts(r.Attempts))
	}
	if r.RetryFailed {
		opts = append(opts, client.RetryFailed())
	}
	if r.ExpectEveryMillis != 0 {
		opts = append(opts, client.ExpectEvery(millis(r.ExpectEveryMillis)))
	}
	if r.AtMostMillis != 0 {
		opts = append(opts, client.AtMost(millis(r.AtMostMillis)))
	}
	if d.hooks.hasCallbacks() {
		opts = append(opts, client.OnQueued(func(client.QueueInfo) { d.hooks.enter("OnQueued") }))
	}
	if d.hooks.hasCallbacks() && r.Op != "lease" {
		opts = append(opts, client.OnBreak(func(*client.BrokenError) { d.hooks.enter("OnBreak") }))
	}
	if r.Prepare {
		opts = append(opts, client.Prepare(func(context.Context) {
			_ = d.awaitFinish(r, clients.Response{Event: "nominated"})
		}))
	}
	return opts
}

func (d *goDriver) handle(ctx context.Context, r clients.Request) (zero clients.Response, _ error) {
	switch r.Op {
	case "block":
		d.hooks.arm(r, d.client)
		return zero, nil
	case "close":
		return zero, d.client.Close(ctx)
	case "shutdown":
		return clients.Response{Drained: d.shutdown(ctx, millis(int64(*r.WaitMillis)))}, nil
	case "exit":
		d.shutdown(ctx, 100*time.Millisecond)
		os.Exit(0)
	case "lock":
		l, err := d.client.LockAll(ctx, r.Names, d.options(r)...)
		if err != nil {
			return zero, err
		}
		return d.trackLock(r, l), nil
	case "campaign":
		l, err := d.client.Campaign(ctx, r.Name, []byte(r.Value), d.options(r)...)
		if err != nil {
			return zero, err
		}
		return d.trackLock(r, l.Lock), nil
	case "lease":
		if r.Names == nil {
			r.Names = []string{r.Name}
		}
		l, err := d.client.AcquireLeaseAll(ctx, r.Names, ttl(r), d.options(r)...)
		return d.trackLease(r, l, err)
	case "adopt":
		ref, err := client.ParseLeaseRef(r.Ref)
		return d.trackLease(r, d.client.Lease(ref), err)
	case "check":
		check, err := d.client.CheckToken(ctx, r.Name, r.Token)
		return clients.Response{Validity: check.Validity.String()}, err
	case "leader":
		l, err := d.client.Leader(ctx, r.Name)
		if errors.Is(err, client.ErrNoLeader) {
			return zero, nil
		}
		return clients.Response{Token: l.Token, Value: string(l.Value), Identity: l.Identity}, err
	case "holder":
		return d.holder(ctx, r)
	case "observe":
		for l, err := range d.client.Observe(ctx, r.Name) {
			if err != nil {
				return zero, err
			}
			write(r, clients.Response{Event: "leader", Token: l.Token, Value: string(l.Value), Identity: l.Identity},
				nil)
		}
		return zero, nil
	case "watch":
		return zero, d.watch(ctx, r)
	case "with":
		return zero, d.withLock(ctx, r)
	case "work":
		ctx, cancel := context.WithTimeout(ctx, millis(r.DeadlineMillis))
		defer cancel()
		return zero, d.work(ctx, r, r.Names)
	case "burst":
		return d.burst(ctx, r), nil
	case "elect":
		return zero, d.elect(ctx, r)
	case "lead":
		return zero, d.lead(ctx, r)
	case "set_pool":
		return zero, d.client.SetPool(ctx, r.Name,
			client.PoolConfig{Count: r.Count, Items: r.Names, Settle: millis(r.SettleMillis)})
	case "delete_pool":
		return zero, d.client.DeletePool(ctx, r.Name)
	case "shards":
		return zero, d.shards(ctx, r)
	case "finish":
		finish, _ := d.finishers.Load(finishKey{r.TargetID, r.Token})
		if finish, ok := finish.(func(clients.Request)); ok {
			finish(r)
			return zero, nil
		}
	case "break":
		return zero, d.client.Break(ctx, r.Name, r.Token,
			client.BreakOptions{By: r.By, Reason: r.Reason, Grace: millis(r.GraceMillis), Now: r.Now})
	case "waiters":
		return zero, d.waiters(ctx, r)
	case "list":
		return zero, d.list(ctx, r)
	}
	return d.handleHoldOp(ctx, r)
}

func (d *goDriver) holder(ctx context.Context, r clients.Request) (clients.Response, error) {
	var opts []client.ReadOption
	if r.Liveness {
		opts = append(opts, client.WithLiveness())
	}
	info, err := d.client.Get(ctx, r.Name, opts...)
	if err != nil {
		return clients.Response{}, err
	}
	h := info.Holders[0]
	resp := clients.Response{
		Token: h.Token, Identity: h.Identity, Origin: origin(h.Origin), Operator: operator(h.Broken),
	}
	if r.Liveness {
		resp.Liveness = clients.Liveness{
			State:              h.Liveness.State.String(),
			KeepAliveAgeMillis: float64(h.Liveness.KeepAliveAge.Milliseconds()),
			DisconnectedMillis: float64(h.Liveness.DisconnectedFor.Milliseconds()),
			ExpiresInMillis:    float64(h.Liveness.ExpiresIn.Milliseconds()),
		}
	}
	return resp, nil
}

func (d *goDriver) shutdown(ctx context.Context, timeout time.Duration) (drained bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return d.client.Shutdown(ctx) == nil
}

func (d *goDriver) withLock(ctx context.Context, r clients.Request) error {
	return d.client.WithLock(ctx, r.Name, func(_ context.Context, l *client.Lock) error {
		d.holds.Store(r.ID, l)
		entered := clients.Response{Event: "entered", Token: l.Token()}
		if r.Detached {
			go d.runDetached(ctx, r)
		}
		if !r.Nested {
			return d.awaitFinish(r, entered)
		}
		write(r, entered, nil)
		_, err := d.client.Lock(ctx, r.Name)
		return err
	}, d.options(r)...)
}

func (d *goDriver) runDetached(ctx context.Context, r clients.Request) {
	err := d.client.WithLock(ctx, r.Name, func(_ context.Context, l *client.Lock) error {
		write(r, clients.Response{Event: "detached", Token: l.Token()}, nil)
		return nil
	})
	if err != nil {
		write(r, clients.Response{Event: "detached"}, err)
	}
}

// work runs one nested block for each name.
func (d *goDriver) work(ctx context.Context, r clients.Request, names []string) error {
	return d.client.WithLock(ctx, names[0], func(ctx context.Context, l *client.Lock) error {
		if len(names) > 1 {
			return d.work(ctx, r, names[1:])
		}
		_, hasDeadline := ctx.Deadline()
		write(r, clients.Response{Event: "entered", Token: l.Token(), Deadline: hasDeadline}, nil)
		<-ctx.Done()
		return ctx.Err()
	})
}

func (d *goDriver) burst(ctx context.Context, r clients.Request) (resp clients.Response) {
	callers := r.Count
	r.Count = 0 // each caller takes one slot
	opts, start := d.options(r), cpuTime()
	results := make(chan error)
	for range callers {
		go func() {
			results <- d.client.WithLock(ctx, r.Name, func(context.Context, *client.Lock) error { return nil }, opts...)
		}()
	}
	for range callers {
		if err := <-results; err != nil {
			resp.Failed++
			resp.Kind = cmp.Or(resp.Kind, errorKind(err))
		}
	}
	resp.Granted, resp.CPUMicros = callers-resp.Failed, float64((cpuTime() - start).Microseconds())
	return resp
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		panic(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// A finishKey identifies a running function. The token is 0 unless it is that of a shard.
type finishKey struct {
	id    int
	token uint64
}

func (d *goDriver) shards(ctx context.Context, r clients.Request) error {
	return d.client.RunShards(ctx, r.Name, func(ctx context.Context, l *client.Lock) error {
		r := r
		r.Token = l.Token()
		event := clients.Response{Event: "stopping", Token: l.Token(), Item: l.Item(), PoolCount: l.PoolCount()}
		entered := event
		entered.Event = "entered"
		finished := d.expectFinish(r, entered)
		defer context.AfterFunc(ctx, func() { write(r, event, nil) })()
		return finished()
	}, client.Value([]byte(r.Value)))
}

var errWorkFailed = errors.New("the work failed")

// awaitFinish writes an event for r and then blocks until the finish operation for r. It returns
// the error with which the function must end.
func (d *goDriver) awaitFinish(r clients.Request, event clients.Response) error {
	return d.expectFinish(r, event)()
}

// expectFinish is like awaitFinish, but returns a function that blocks.
func (d *goDriver) expectFinish(r clients.Request, event clients.Response) (await func() error) {
	finished := make(chan clients.Request, 1)
	d.finishers.Store(finishKey{r.ID, r.Token}, func(finish clients.Request) { finished <- finish })
	write(r, event, nil)
	return func() error {
		switch finish := <-finished; {
		case finish.Fail:
			return errWorkFailed
		case finish.Interrupt:
			return context.Canceled
		}
		return nil
	}
}

func (d *goDriver) elect(ctx context.Context, r clients.Request) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	return d.client.RunElection(ctx, r.Name, client.Callbacks{
		Lead: func(ctx context.Context, l *client.Leadership) error {
			d.holds.Store(r.ID, l.Lock)
			defer context.AfterFunc(ctx, func() { write(r, clients.Response{Event: "stopping"}, nil) })()
			return cmp.Or(d.awaitFinish(r, clients.Response{Event: "entered", Token: l.Token()}), client.ErrStop)
		},
		Lost: func(err error) {
			if errors.Is(err, errWorkFailed) {
				cancel(err)
			}
		},
	}, d.options(r)...)
}

func (d *goDriver) lead(ctx context.Context, r clients.Request) error {
	lead := func(ctx context.Context, l *client.Leadership) error {
		write(r, clients.Response{Event: "entered", Token: l.Token()}, nil)
		if <-ctx.Done(); errors.Is(context.Cause(ctx), client.ErrYielded) {
			_ = d.awaitFinish(r, clients.Response{Event: "yielding"})
		}
		return client.ErrStop
	}
	lost := func(error) { d.hooks.enterCallback("Lost") }
	return d.client.RunElection(ctx, r.Name, client.Callbacks{Lead: lead, Lost: lost},
		client.Priority(r.Priority), client.YieldAfter(millis(r.YieldAfterMillis)))
}

func (d *goDriver) waiters(ctx context.Context, r clients.Request) error {
	info, err := d.client.Get(ctx, r.Name)
	if errors.Is(err, client.ErrNotFound) {
		return nil
	}
	for _, w := range info.Waiters {
		item := clients.Response{Event: "item", Identity: w.Identity, Priority: w.Priority, Value: string(w.Value)}
		write(r, item, nil)
	}
	return err
}

func (d *goDriver) list(ctx context.Context, r clients.Request) error {
	for s, err := range d.client.List(ctx, r.Name) {
		if err != nil {
			return err
		}
		write(r, clients.Response{Event: "item", Name: s.Name, Holders: s.Held, Waiting: s.Waiting}, nil)
	}
	return nil
}

func (d *goDriver) handOver(ctx context.Context, r clients.Request, l *client.Lock) error {
	info, err := d.client.Get(ctx, r.Name)
	if err != nil {
		return err
	}
	if r.Op == "nominate" {
		return l.Nominate(ctx, info.Waiters[r.Waiter])
	}
	return l.HandOver(ctx, info.Waiters[r.Waiter], millis(int64(*r.WaitMillis)))
}

func (d *goDriver) handleHoldOp(ctx context.Context, r clients.Request) (zero clients.Response, _ error) {
	hold, _ := d.holds.Load(r.TargetID)
	if err := setResult(r, hold); err != nil {
		return zero, err
	}
	switch l := hold.(type) {
	case *client.Lock:
		switch r.Op {
		case "held":
			return clients.Response{Held: l.Err() == nil, Valid: l.ValidUntil().After(time.Now())}, nil
		case "set_value":
			return zero, l.SetValue(ctx, []byte(r.Value))
		case "progress":
			l.Progress()
			return zero, nil
		case "nominate", "hand_over":
			return zero, d.handOver(ctx, r, l)
		case "release":
			return zero, l.Unlock(ctx)
		}
	case *client.Lease:
		switch r.Op {
		case "held":
			return clients.Response{Held: l.Err() == nil, Valid: l.ValidUntil().After(time.Now())}, nil
		case "renew":
			err := l.Renew(ctx, ttl(r))
			return clients.Response{Floor: l.Floor(), Operator: operator(l.Broken())}, err
		case "dispose":
			return zero, nil
		case "set_value":
			return zero, l.SetValue(ctx, []byte(r.Value))
		case "take":
			next, err := l.TakeOver(ctx, ttl(r))
			return d.trackLease(r, next, err)
		case "release":
			if r.AfterMillis != 0 {
				return zero, l.ReleaseAfter(ctx, time.Duration(r.AfterMillis)*time.Millisecond)
			}
			return zero, l.Release(ctx)
		}
	}
	return zero, fmt.Errorf("unsupported op %q for %T", r.Op, hold)
}

func (d *goDriver) trackLock(r clients.Request, l *client.Lock) clients.Response {
	d.holds.Store(r.ID, l)
	d.reportLoss(l.Context(), r)
	resp := clients.Response{Token: l.Token(), Floor: l.Floor(), Slot: l.Slot()}
	resp.Item, resp.PoolCount = l.Item(), l.PoolCount()
	return withPrevious(resp, l.Previous(), l.PreviousResult())
}

func (d *goDriver) trackLease(r clients.Request, l *client.Lease, err error) (clients.Response, error) {
	if err != nil {
		return clients.Response{}, err
	}
	d.holds.Store(r.ID, l)
	d.reportLoss(l.Context(), r)
	resp := clients.Response{Token: l.Token(), Floor: l.Floor(), Ref: l.Ref().String()}
	resp.Item, resp.PoolCount = l.Item(), l.PoolCount()
	return withPrevious(resp, l.Previous(), l.PreviousResult()), nil
}

// reportLoss writes a lost event when the context of a hold is canceled by a loss.
func (d *goDriver) reportLoss(hold context.Context, r clients.Request) {
	context.AfterFunc(hold, func() { d.hooks.enterCallback("AfterFunc") })
	context.AfterFunc(hold, func() {
		if cause := context.Cause(hold); errors.Is(cause, client.ErrLockLost) {
			write(r, clients.Response{Event: "lost"}, cause)
		}
	})
}

func (d *goDriver) watch(ctx context.Context, r clients.Request) error {
	var opts []client.WatchOption
	if r.Prefix {
		opts = append(opts, client.Prefix())
	}
	if r.Current {
		opts = append(opts, client.Current())
	}
	if r.After != "" {
		revision, err := client.ParseRevision(r.After)
		if err != nil {
			return err
		}
		opts = append(opts, client.After(revision))
	}
	for e, err := range d.client.Watch(ctx, r.Name, opts...) {
		if err != nil {
			return err
		}
		write(r, clients.Response{
			Event:     "change",
			Kind:      e.Kind.String(),
			Name:      e.Name,
			Token:     e.Token,
			EndReason: e.How.String(),
			Value:     string(e.Value),
			Revision:  e.Revision.String(),
			Origin:    origin(e.Origin),
			By:        e.By, ByAccount: e.ByAccount, Reason: e.Reason,
		}, nil)
	}
	return nil
}
