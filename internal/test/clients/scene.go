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
	patience     = time.Minute // for each step of a scenario
	pollInterval = 10 * time.Millisecond

	longTTL  = 2 * patience    // so that no expiry cleans up after a client while a step waits
	shortTTL = 3 * time.Second // where a scenario waits for the expiry
)

// scene is what one scenario works with. Its methods are for the goroutine of the test.
type scene struct {
	*testing.T
	command []string
	cluster *testcluster.Cluster
	rival   *client.Client // reaches the cluster without a proxy: competes for locks, and reads what the cluster knows
}

func (s *scene) startCluster(nodes int, accessFile string) {
	s.cluster = testcluster.Start(s.T, nodes, func(_ int, c *lockd.Config) {
		c.Memory, c.DataDir, c.Disk, c.AccessFile = true, "", &lockd.MemoryDisk{}, accessFile
	})
	rival, err := client.New(client.Config{Endpoints: s.cluster.Endpoints(), TTL: longTTL, Identity: "rival"})
	s.must(err)
	s.rival = rival
	s.Cleanup(func() { _ = rival.Close(s.Context()) }) // the cluster ends next, and need not confirm it
}

// step returns the context for one call of the rival.
func (s *scene) step() context.Context {
	ctx, cancel := context.WithTimeout(s.Context(), patience)
	s.Cleanup(cancel)
	return ctx
}

func (s *scene) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func equal[T comparable](s *scene, what string, got, want T) {
	s.Helper()
	if got != want {
		s.Fatalf("%s: got %+v, want %+v", what, got, want)
	}
}

func (s *scene) await(what string, done func() bool) {
	s.Helper()
	for deadline := time.Now().Add(patience); !done(); time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			s.Fatalf("waited %v for %s", patience, what)
		}
	}
}

// awaitLock waits until a lock has so many holders and waiters.
func (s *scene) awaitLock(name string, holders, waiters int) {
	s.Helper()
	s.await(fmt.Sprintf("%d holders and %d waiters of %q", holders, waiters, name), func() bool {
		info := s.info(name)
		return len(info.Holders) == holders && info.Waiting == waiters
	})
}

func (s *scene) info(name string) client.LockInfo {
	s.Helper()
	info, err := s.rival.Get(s.step(), name)
	if !errors.Is(err, client.ErrNotFound) {
		s.must(err)
	}
	return info
}

// holder returns the only holder of a lock.
func (s *scene) holder(name string) client.Holder {
	s.Helper()
	holders := s.info(name).Holders
	equal(s, "holders of "+name, len(holders), 1)
	return holders[0]
}

func (s *scene) rivalLock(name string, opts ...client.Option) *client.Lock {
	s.Helper()
	l, err := s.rival.Lock(s.step(), name, opts...)
	s.must(err)
	return l
}

func (s *scene) rivalUnlock(l *client.Lock) {
	s.Helper()
	s.must(l.Unlock(s.step()))
}
