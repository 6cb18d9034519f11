//go:build unix

package clients

import (
	"context"
	"errors"
	"fmt"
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
	// rival is a Go client that bypasses the proxy. It competes for locks and reads cluster state.
	rival *client.Client
}

func (s *fixture) startCluster(nodes int, accessFile string) {
	s.cluster = testcluster.Start(s.T, nodes, func(_ int, c *lockd.Config) {
		c.Memory, c.DataDir, c.Disk, c.AccessFile = true, "", &lockd.MemoryDisk{}, accessFile
	})
	rival, err := client.New(client.Config{Endpoints: s.cluster.Endpoints(), TTL: longTTL, Identity: "rival"})
	s.must(err)
	s.rival = rival
	// The cluster stops next, so an unconfirmed close does not matter.
	s.Cleanup(func() { _ = rival.Close(s.Context()) })
}

// stepContext returns the context for one call by the rival client.
func (s *fixture) stepContext() context.Context {
	ctx, cancel := context.WithTimeout(s.Context(), stepTimeout)
	s.Cleanup(cancel)
	return ctx
}

func (s *fixture) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func equal[T comparable](s *fixture, desc string, got, want T) {
	s.Helper()
	if got != want {
		s.Fatalf("%s: got %+v, want %+v", desc, got, want)
	}
}

func (s *fixture) await(desc string, done func() bool) {
	s.Helper()
	for deadline := time.Now().Add(stepTimeout); !done(); time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			s.Fatalf("timed out after %v waiting for %s", stepTimeout, desc)
		}
	}
}

// awaitLock waits until a lock has the given numbers of holders and waiters.
func (s *fixture) awaitLock(name string, holders, waiters int) {
	s.Helper()
	s.await(fmt.Sprintf("%d holders and %d waiters of %q", holders, waiters, name), func() bool {
		info := s.info(name)
		return len(info.Holders) == holders && info.Waiting == waiters
	})
}

func (s *fixture) info(name string) client.LockInfo {
	s.Helper()
	info, err := s.rival.Get(s.stepContext(), name)
	if !errors.Is(err, client.ErrNotFound) {
		s.must(err)
	}
	return info
}

// holder returns the only holder of a lock.
func (s *fixture) holder(name string) client.Holder {
	s.Helper()
	holders := s.info(name).Holders
	equal(s, "holders of "+name, len(holders), 1)
	return holders[0]
}

func (s *fixture) rivalLock(name string, opts ...client.Option) *client.Lock {
	s.Helper()
	l, err := s.rival.Lock(s.stepContext(), name, opts...)
	s.must(err)
	return l
}

func (s *fixture) rivalUnlock(l *client.Lock) {
	s.Helper()
	s.must(l.Unlock(s.stepContext()))
}
