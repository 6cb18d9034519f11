package acceptance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/gateway/kubernetes"
	"github.com/lockd/lockd/internal/gateway/redis"
	"github.com/lockd/lockd/internal/security/access"
)

const (
	redisPort      = ":7379"
	kubernetesPort = ":7443"

	// maxShortfall is the documented time by which a hold may be shorter than its TTL, counted from
	// the gateway's reply.
	maxShortfall = 250 * time.Millisecond
)

// startGateway runs a gateway with both protocols until the test ends.
func (w *workload) startGateway(t *testing.T, config client.Config) *gateway.Gateway {
	t.Helper()
	host := w.gatewayNet.Host(config.Identity)
	config.Identity = "gateway on " + config.Identity // Its sessions belong to the roles of its callers.
	g, err := gateway.New(gateway.Options{Client: config, Timeout: w.gatewayTimeout})
	redisListener, redisErr := host.Listen(redisPort)
	httpListener, httpErr := host.Listen(kubernetesPort)
	if err := errors.Join(err, redisErr, httpErr); err != nil {
		t.Fatal(err)
	}
	check := func(err error) {
		if err != nil && !errors.Is(err, http.ErrServerClosed) {
			t.Errorf("run the %s: %v", config.Identity, err)
		}
	}
	server := &http.Server{Handler: kubernetes.NewHandler(g, kubernetes.Options{}), ConnContext: gateway.WithConn}
	var running sync.WaitGroup
	running.Go(func() { check(g.Run(t.Context())) })
	running.Go(func() { check(redis.NewServer(g, redis.Options{}).Serve(t.Context(), redisListener)) })
	running.Go(func() { check(server.Serve(httpListener)) })
	t.Cleanup(func() {
		check(server.Shutdown(context.WithoutCancel(t.Context())))
		running.Wait()
	})
	return g
}

// libraryOperations lists the models of Redis and Kubernetes libraries.
func libraryOperations() []choice[operation] {
	return []choice[operation]{
		{"Redis mutex", 4, (*actor).redisMutex},
		{"Redis reused value", 3, (*actor).redisReusedValue},
		{"Redis extender", 3, (*actor).redisExtender},
		{"Kubernetes elector", 3, (*actor).runElector},
	}
}

// gatewayClient is the part that the models of Redis and Kubernetes libraries share. It uses one
// lock, and reaches the gateways through a load balancer.
type gatewayClient struct {
	*actor
	identity string
	name     string
	via      *appHost  // Host of the current gateway.
	sentAt   time.Time // Start of the latest request.
	minToken uint64    // Highest token that a holder of the lock had at sentAt.
	hold     *httpHold // Period in which the application relies on the lock.
}

func (a *actor) newGatewayClient(protocol gateway.Protocol) gatewayClient {
	name := a.pickName(access.Hold)
	for isSemaphore(name) {
		name = a.pickName(access.Hold)
	}
	return gatewayClient{
		actor: a, name: name, via: oneOf(a.rand, a.hosts...), hold: &httpHold{},
		identity: fmt.Sprint(a.host, protocolSeparator, protocol, protocolSeparator, a.number),
	}
}

func (c *gatewayClient) dialGateway(ctx context.Context, port string) (net.Conn, error) {
	return c.gatewayNet.Host(c.identity).Dial(ctx, c.via.host+port)
}

// startRequest returns the time at which the client closes its connection unless it has a reply. It
// sometimes starts a fault that overlaps the request.
func (c *gatewayClient) startRequest(ctx context.Context) (deadline time.Time) {
	c.sentAt, c.minToken = time.Now(), c.oracle.newestTokenOf(c.name)
	timeout, isImpatient := 2*time.Second, c.chance("impatient client")
	if c.isSlow {
		timeout = 5 * c.gatewayTimeout
		if c.rand.IntN(12) == 0 {
			c.startStall(ctx, c.rand, c.via.host, c.stallDuration(c.rand))
		} else if isImpatient && c.rand.IntN(4) == 0 {
			// The client's next request can overtake this one, which still meets its deadline.
			c.startStall(ctx, c.rand, c.via.host, randomDuration(c.rand, 100*time.Millisecond))
		}
	} else if c.chance("fault during a request") && c.rand.IntN(8) == 0 {
		c.startRandomClientFault(ctx, c.rand, c.via.host)
	}
	if isImpatient {
		timeout = oneOf(c.rand, 5*time.Millisecond, 400*time.Millisecond, timeout/5, timeout/4)
	}
	// A gateway cannot detect a close that coincides with its reply. The resolution of a nanosecond
	// keeps the two apart.
	return time.Now().Add(timeout - time.Duration(c.rand.Int64N(int64(timeout*3/4))))
}

// rely records that, as a result of the latest request, the application relies on a hold until the
// given time.
func (c *gatewayClient) rely(action string, token uint64, until time.Time) {
	c.stopRelying()
	c.count(action)
	c.countIf(time.Since(c.sentAt) > maxShortfall, "slow success")
	if restoredAt := c.oracle.grantOf(token).restoredAt; !restoredAt.IsZero() && c.sentAt.After(restoredAt) {
		c.fail("renewed after a restore", c.name, "%s: %s succeeded for token %d of %s",
			c.identity, action, token, c.name)
	}
	c.hold = &httpHold{deadline: until}
	c.oracle.register(&claim{
		names: []string{c.name}, mode: client.ModeExclusive, prevToken: max(c.minToken, 1) - 1,
		hold: c.hold, token: token, slot: -1, ttl: c.maxKeyTTL + c.gatewayTimeout,
		host: fmt.Sprintf("%s (%s in %v)", c.identity, action, time.Since(c.sentAt)),
	})
}

func (c *gatewayClient) stopRelying() { c.hold.setDeadline(time.Now()) }

// keyWrite describes the requests that store one value in a key.
type keyWrite struct {
	inFlight bool
	// settledAt is the time from which the requests are either visible or never take effect.
	settledAt time.Time
	// isAbandoned is true if the client neither received a success nor uses the value again.
	isAbandoned bool
	token       uint64 // Latest key that had the value, according to the log.
}

// keyValue identifies a keyWrite. For a Lease, the value is that of writeAnnotation.
type keyValue struct{ name, value string }

// startWrite records that a client sends a value. The client calls end when it has received any
// reply or has closed its connection.
func (o *oracle) startWrite(v keyValue) (end func(hasReply bool)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.writes[v] == nil {
		o.writes[v] = &keyWrite{}
	}
	write := o.writes[v]
	write.inFlight = true
	return func(hasReply bool) {
		o.mu.Lock()
		defer o.mu.Unlock()
		settledAt := time.Now()
		if !hasReply {
			settledAt = settledAt.Add(o.w.gatewayTimeout)
		}
		write.inFlight, write.settledAt = false, later(write.settledAt, settledAt)
	}
}

// abandon records that the gateway must undo an acquisition, if it takes effect.
func (o *oracle) abandon(v keyValue) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if write := o.writes[v]; write != nil {
		write.isAbandoned = true
	}
}

// isGatewayResponsible reports whether a gateway has yet to either confirm or delete a key. The
// caller holds mu.
func (o *oracle) isGatewayResponsible(g *grant) bool {
	return g.write != nil && (g.write.inFlight || g.write.isAbandoned) && g.restoredAt.IsZero()
}

// recordObservation records that a gateway has reported the state of a lock to a request that
// started at sentAt.
func (o *oracle) recordObservation(name string, sentAt time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.observedAt[name] = later(o.observedAt[name], sentAt)
}

// recordValue checks a value that the log has just stored in a key. The caller holds mu.
func (o *oracle) recordValue(g *grant, stored []byte) {
	v := keyValue{g.names[0], string(stored)}
	var record leaseMetadata
	if json.Unmarshal(stored, &record) == nil {
		v.value = record.Annotations[writeAnnotation]
	}
	write := o.writes[v]
	if write == nil || write == g.write {
		return
	}
	g.write, write.token = write, g.token
	if !write.inFlight && !o.observedAt[v.name].Before(write.settledAt) {
		o.w.fail("late write", v.name, "%v took effect %v late, after the reply to a later request",
			v, time.Since(write.settledAt))
	}
}

// checkKeyDeadline checks that a key would outlast a valid claim even if its holder sent no further
// request. Most keys are renewed or released before they can expire early. The caller holds mu.
func (o *oracle) checkKeyDeadline(c *claim) {
	view, _ := o.table.Lock(c.names[0], 1)
	if len(view.Holders) == 0 || view.Holders[0].Token != c.token || view.Holders[0].Until == 0 {
		return
	}
	expiry := o.latest.appliedAt.Add(view.Holders[0].Until - o.latest.clock)
	if shortfall := c.hold.ValidUntil().Sub(expiry); shortfall > 0 {
		o.w.fail("key deadline", c.names[0], "%v outlasts its key by %v", c, shortfall)
	}
}

// tokenOf returns the token of the latest key that had a value, or 0.
func (o *oracle) tokenOf(v keyValue) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.writes[v].token
}

// newestTokenOf is like newestToken, but for one lock.
func (o *oracle) newestTokenOf(name string) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.highestTokens[name]
}
