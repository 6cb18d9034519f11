package httpapi

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/internal/security/impersonate"
)

const (
	ttlUsual     = time.Minute
	identityMost = 1024
	hostMost     = 256
)

// demand is the body of a request for a lock.
type demand struct {
	TTL      span   `json:"ttl"`
	Wait     span   `json:"wait"`
	ID       string `json:"id"`
	Shared   bool   `json:"shared"`
	Slots    int    `json:"slots"`
	Count    int    `json:"count"`
	Priority int    `json:"priority"`
	Value    string `json:"value"`
	Identity string `json:"identity"`

	id client.LeaseID // of ID
}

// check validates the fields that a retry compares, and those that the client does not validate.
// Errors omit the ID, which is a secret.
func (d *demand) check() error {
	d.TTL = cmp.Or(d.TTL, span(ttlUsual))
	id, err := hex.DecodeString(d.ID)
	switch {
	case d.ID != "" && (err != nil || len(id) != len(d.id) || client.LeaseID(id) == client.LeaseID{}):
		return invalid("id must be 32 random hexadecimal digits")
	case d.Wait < 0 || d.Wait > span(waitMost):
		return invalid("a wait of %v; 0 to %v are possible", time.Duration(d.Wait), waitMost)
	case d.Shared && d.Slots != 0:
		return invalid("shared and slots exclude each other")
	case d.Count < 0 || d.Count > max(d.Slots, 0):
		return invalid("count %d is not between 0 and slots (%d)", d.Count, d.Slots)
	case d.Slots < 0:
		return invalid("slots %d is negative", d.Slots)
	case len(d.Identity) > identityMost:
		return invalid("the identity has %d bytes; %d are the most", len(d.Identity), identityMost)
	}
	copy(d.id[:], id)
	return nil
}

// options returns what is asked for.
func (d *demand) options() []client.Option {
	o := []client.Option{client.Priority(d.Priority), client.SlotCount(d.Count)}
	if d.Shared {
		o = append(o, client.Shared())
	}
	if d.Slots != 0 {
		o = append(o, client.Slots(d.Slots))
	}
	if d.Value != "" {
		o = append(o, client.Value([]byte(d.Value)))
	}
	return o
}

// leased is a lease that was granted.
type leased struct {
	Name  string `json:"name"`
	Token uint64 `json:"token"`
	Lease string `json:"lease"` // its reference, as the command line has it
	URL   string `json:"url"`   // to renew and release it
	valid
	Previous string `json:"previous,omitempty"` // how the hold before ended
	Slot     *int   `json:"slot,omitempty"`     // number of its slot, from 0
}

// valid is until when a lease is held for certain.
type valid struct {
	For   int64  `json:"valid_ms"` // from the moment in which the caller has sent the request
	Until string `json:"valid_until"`
}

// validity returns how long the caller may count on a lease. His request was sent before it arrived, so this ends for him before the lease does, also if
// he has measured a long wait by a clock that is slower by 1 %.
func (q *request) validity(l *client.Lease) valid {
	until, waited := l.ValidUntil(), time.Since(q.arrived)
	return valid{apitypes.Milliseconds(until.Sub(q.arrived) - waited/100), apitypes.Exactly(until)}
}

// acquire acquires a lock as a lease.
func (a *API) acquire(q *request) (*answer, error) {
	var d demand
	if err := q.read(&d); err != nil {
		return nil, err
	}
	if err := d.check(); err != nil {
		return nil, err
	}
	if d.Wait > 0 {
		if !a.waits.enter(q.gateway) {
			return nil, overloaded(fmt.Sprintf("%d requests may wait for locks over this node, half of them yours", WaitsMost))
		}
		defer a.waits.leave(q.gateway)
	}
	host := q.host[:min(len(q.host), hostMost)]
	asker := impersonate.Asker{Identity: cmp.Or(d.Identity, q.identity()), Host: host, Lease: d.id}
	ctx, cancel := context.WithTimeout(impersonate.With(q.traced, asker), time.Duration(d.Wait)+answerMost)
	defer cancel()
	var g *granted
	var err error
	if d.ID != "" {
		g, err = a.acquireOnce(ctx, q, &d)
	} else {
		g, err = q.acquireNew(ctx, &d)
	}
	if err != nil {
		return nil, q.refused(ctx, &d, err)
	}
	return q.tell(g, d.ID == ""), nil
}

// identity tells people who asks, if the request does not.
func (q *request) identity() string {
	if q.who != nil {
		return q.who.Name
	}
	return "HTTP client at " + q.host
}

// granted is a lease, with what is known of its grant.
type granted struct {
	*client.Lease
	previous client.How
	slot     int // -1: none
}

// acquireNew acquires a lease that nobody else knows of.
func (q *request) acquireNew(ctx context.Context, d *demand, more ...client.Option) (*granted, error) {
	acquire, options := q.gateway.TryLease, append(d.options(), more...)
	if d.Wait > 0 {
		acquire, options = q.gateway.AcquireLease, append(options, client.MaxWait(time.Duration(d.Wait)))
	}
	l, err := acquire(ctx, q.name, time.Duration(d.TTL), options...)
	if err != nil {
		return nil, err
	}
	return &granted{Lease: l, previous: l.Previous().How, slot: l.Slot()}, nil
}

// tell answers with a lease. One that nobody else knows of is given back if its caller is gone.
func (q *request) tell(g *granted, own bool) *answer {
	ref := g.Ref()
	shown := leased{Name: ref.Name, Token: ref.Token, Lease: ref.String(), URL: Prefix + "leases/" + url.PathEscape(ref.String()), valid: q.validity(g.Lease)}
	if g.previous != client.HowUnknown {
		shown.Previous = g.previous.String()
	}
	if g.slot >= 0 {
		shown.Slot = &g.slot
	}
	got := &answer{body: shown}
	if own {
		got.unsent = func() {
			over, cancel := context.WithCancel(q.traced)
			cancel()
			_ = g.Release(over) // goes on in the background
		}
	}
	return got
}

// refused adds to the refusal of a lock why it is not granted.
func (q *request) refused(ctx context.Context, d *demand, err error) error {
	if !errors.Is(err, client.ErrNotAcquired) || errors.Is(err, client.ErrDeadlock) {
		return err
	}
	p := *problemOf(err)
	if w, err := q.gateway.Why(ctx, q.name, d.options()...); err == nil {
		why := apitypes.WhyOf(q.name, w)
		p.Why = &why
	}
	return &p
}

// lease returns the lease in the path.
func (q *request) lease() (*client.Lease, error) {
	ref, err := client.ParseLeaseRef(q.name)
	if err != nil { // the message must not repeat the secret ID
		return nil, invalid("invalid lease reference: use the url that was returned with the lease")
	}
	return q.gateway.Lease(ref), nil
}

func (a *API) renew(q *request) (*answer, error) {
	var d struct {
		TTL span `json:"ttl"`
	}
	if err := q.read(&d); err != nil {
		return nil, err
	}
	l, err := q.lease()
	if err != nil {
		return nil, err
	}
	ctx, cancel := q.ctx()
	defer cancel()
	if err := l.Renew(ctx, time.Duration(cmp.Or(d.TTL, span(ttlUsual)))); err != nil {
		return nil, err
	}
	return shown(q.validity(l))
}

func (a *API) release(q *request) (*answer, error) {
	l, err := q.lease()
	if err != nil {
		return nil, err
	}
	ctx, cancel := q.ctx()
	defer cancel()
	return &answer{}, l.Release(ctx)
}

// breakHold takes a lock from its holder.
func (a *API) breakHold(q *request) (*answer, error) {
	d := struct {
		Token  uint64 `json:"token"`
		Reason string `json:"reason"`
		Grace  span   `json:"grace"`
		Now    bool   `json:"now"`
	}{Grace: span(30 * time.Second)}
	if err := q.read(&d); err != nil {
		return nil, err
	}
	if d.Token == 0 {
		return nil, invalid("token is missing: it says which hold is meant")
	}
	ctx, cancel := q.ctx()
	defer cancel()
	o := client.BreakOptions{By: q.identity(), Reason: d.Reason, Grace: time.Duration(d.Grace), Now: d.Now}
	if err := q.gateway.Break(ctx, q.name, d.Token, o); err != nil {
		return nil, err
	}
	done := fmt.Sprintf("the holder with token %d is told to leave %q", d.Token, q.name)
	if d.Now {
		done = fmt.Sprintf("%q is taken from the holder with token %d, who may still believe to hold it", q.name, d.Token)
	}
	return shown(struct {
		Done string `json:"done"`
	}{done})
}
