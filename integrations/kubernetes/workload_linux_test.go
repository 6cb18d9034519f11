package kubernetes_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/integrations/internal/check"
)

func (c *cluster) createLease() {
	c.mustLockd(c.podNames()[0], "lease acquire kept --ttl 1h --value from-before")
}

func (c *cluster) checkLease(pod string) {
	c.t.Helper()
	if out := c.mustLockd(pod, "show kept"); !strings.Contains(out, "from-before") {
		c.t.Errorf("lease not found via %s: %s", pod, out)
	}
}

// clientConfig returns the configuration of an application, with the clients' Secret if it exists.
func (c *cluster) clientConfig() client.Config {
	config := client.Config{Dial: c.dial, TTL: time.Minute, RequestTimeout: time.Minute}
	for _, name := range c.podNames() {
		config.Endpoints = append(config.Endpoints,
			fmt.Sprintf("%s.%s.%s.svc:7400", name, c.name, c.namespace))
	}
	if secret := c.secret(c.name + "-client"); secret != nil {
		config.TLS, config.Credential = c.clientTLS(), secret["credential"]
	}
	return config
}

// startLoad repeatedly acquires and releases a lock in the background. The returned function stops
// the load and returns the first error.
func (c *cluster) startLoad() (stop func() error) {
	lockClient, err := client.New(c.clientConfig())
	check.OK(c.t, err)
	ctx, done, result := c.t.Context(), make(chan struct{}), make(chan error, 1)
	go func() { result <- errors.Join(lockUntil(c.t, lockClient, done), lockClient.Close(ctx)) }()
	stop = sync.OnceValue(func() error {
		close(done)
		return <-result
	})
	c.t.Cleanup(func() { _ = stop() })
	return stop
}

func lockUntil(t *testing.T, lockClient *client.Client, done <-chan struct{}) error {
	var last uint64
	var maxLatency time.Duration
	defer func() { t.Logf("maximum lock/unlock latency: %v", maxLatency) }()
	for {
		start := time.Now()
		err := lockClient.WithLock(t.Context(), "busy", func(_ context.Context, l *client.Lock) error {
			if l.Token() <= last {
				return fmt.Errorf("got token %d, want greater than %d", l.Token(), last)
			}
			last = l.Token()
			return nil
		})
		maxLatency = max(maxLatency, time.Since(start))
		if err != nil {
			return err
		}
		select {
		case <-done:
			return nil
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// event is a line of output from testdata/scheduler.
type event struct {
	action, pod string
	token       uint64
}

func (k *kubelet) waitEvents(n int) (events []event) {
	k.t.Helper()
	waitFor(k.t, func() error {
		events = nil
		for line := range strings.Lines(check.Read(k.t, k.stdout.Name())) {
			var e event
			if _, err := fmt.Sscan(line, &e.action, &e.pod, &e.token); err == nil {
				events = append(events, e)
			}
		}
		if len(events) < n {
			return fmt.Errorf("want %d worker events, got %v", n, events)
		}
		return nil
	})
	return events
}
