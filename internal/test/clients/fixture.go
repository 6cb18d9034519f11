//go:build unix

package clients

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

const (
	// stepTimeout limits each step of a scenario.
	stepTimeout  = time.Minute
	pollInterval = 10 * time.Millisecond
	// quietPeriod is the time for which a scenario watches for something that must not happen.
	quietPeriod = time.Second

	// longTTL exceeds stepTimeout, so that expiry cannot hide a client's failure to clean up.
	longTTL = 2 * stepTimeout
	// shortTTL is used by scenarios that wait for expiry.
	shortTTL = 3 * time.Second
)

// A fixture holds the state of one scenario. Its methods must be called from the test goroutine.
type fixture struct {
	*testing.T
	command []string
	cluster *testcluster.Cluster
	// otherClient is a Go client that bypasses the proxy. It competes for locks and reads cluster
	// state.
	otherClient *client.Client
	// enterHost calls a function in the network namespace of the proxies and drivers. It is nil if
	// they share the test's namespace.
	enterHost func(func() error) error
}

// onHost calls f, which creates a socket or a process, on the host of the proxies and drivers.
func (fx *fixture) onHost(f func() error) {
	fx.Helper()
	if fx.enterHost == nil {
		fx.must(f())
		return
	}
	fx.must(fx.enterHost(f))
}

func (fx *fixture) startCluster(nodes int, accessFile string) {
	fx.cluster = testcluster.Start(fx.T, nodes, func(_ int, c *lockd.Config) {
		c.Memory = true
		c.DataDir = ""
		c.Disk = &lockd.MemoryDisk{}
		c.AccessFile = accessFile
	})
	fx.connectOther(client.Config{})
}

// connectOther sets otherClient to a new client with the given additional settings.
func (fx *fixture) connectOther(config client.Config) {
	config.Endpoints = fx.cluster.Endpoints()
	config.TTL = longTTL
	config.Identity = "other client"
	config.Logger = slog.New(slog.DiscardHandler) // it ends with open holds, which cause a warning
	otherClient, err := client.New(config)
	fx.must(err)
	fx.otherClient = otherClient
	// The cluster stops next, so an unconfirmed close does not matter.
	fx.Cleanup(func() { _ = otherClient.Close(fx.Context()) })
}

// stepContext returns the context for one call by otherClient.
func (fx *fixture) stepContext() context.Context {
	ctx, cancel := context.WithTimeout(fx.Context(), stepTimeout)
	fx.Cleanup(cancel)
	return ctx
}

func (fx *fixture) must(err error) {
	fx.Helper()
	if err != nil {
		fx.Fatal(err)
	}
}

func checkEqual[T comparable](fx *fixture, desc string, got, want T) {
	fx.Helper()
	if got != want {
		fx.Fatalf("%s: got %+v, want %+v", desc, got, want)
	}
}

func (fx *fixture) await(desc string, done func() bool) {
	fx.Helper()
	for deadline := time.Now().Add(stepTimeout); !done(); time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			fx.Fatalf("timed out after %v waiting for %s", stepTimeout, desc)
		}
	}
}

// awaitLock waits until a lock has the given numbers of holders and waiters.
func (fx *fixture) awaitLock(name string, holders, waiters int) {
	fx.Helper()
	fx.await(fmt.Sprintf("%d holders and %d waiters of %q", holders, waiters, name), func() bool {
		info := fx.info(name)
		return len(info.Holders) == holders && info.Waiting == waiters
	})
}

func (fx *fixture) info(name string) client.LockInfo {
	fx.Helper()
	info, err := fx.otherClient.Get(fx.stepContext(), name)
	if !errors.Is(err, client.ErrNotFound) {
		fx.must(err)
	}
	return info
}

// holder returns the only holder of a lock.
func (fx *fixture) holder(name string) client.Holder {
	fx.Helper()
	holders := fx.info(name).Holders
	checkEqual(fx, "holders of "+name, len(holders), 1)
	return holders[0]
}

// queueAsOther queues a request of otherClient behind the existing ones. The returned function
// waits for the grant.
func (fx *fixture) queueAsOther(name string, opts ...client.Option) (granted func() *client.Lock) {
	fx.Helper()
	before := fx.info(name)
	ctx := fx.stepContext()
	done := make(chan struct{})
	var l *client.Lock
	var err error
	go func() {
		defer close(done)
		l, err = fx.otherClient.Lock(ctx, name, opts...)
	}()
	fx.awaitLock(name, len(before.Holders), before.Waiting+1)
	return func() *client.Lock {
		fx.Helper()
		<-done
		fx.must(err)
		return l
	}
}

func (fx *fixture) lockAsOther(name string, opts ...client.Option) *client.Lock {
	fx.Helper()
	l, err := fx.otherClient.Lock(fx.stepContext(), name, opts...)
	fx.must(err)
	return l
}

func (fx *fixture) unlockAsOther(l *client.Lock) {
	fx.Helper()
	fx.must(l.Unlock(fx.stepContext()))
}
