package lockd_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// This file writes and checks the outcomes, job records and guarded keys that data directories
// contain from release 0.4.0 on.

// storedJobs is the name prefix of the locks that the writing node monitors as jobs.
const storedJobs = "jobs/"

// storedResults lists the result of the last hold of some free locks, by the end of their names.
var storedResults = map[string]client.Result{
	"outcome/succeeded":   {Outcome: client.OutcomeSucceeded},
	"outcome/failed":      storedFailure,
	"outcome/interrupted": {Outcome: client.OutcomeInterrupted},
}

var storedFailure = client.Result{Outcome: client.OutcomeFailed, ExitCode: 3, HasExitCode: true, Message: "disk full"}

// The fields of the guard with which the stored keys were put.
const (
	storedRevision = 0x1122334455667788
	storedOwner    = 42
	storedMargin   = 2 * time.Hour
)

// finish acquires a lock and releases it with a result.
func (w *dirWriter) finish(name string, r client.Result, opts ...client.Option) {
	w.t.Helper()
	lock, err := w.client.Lock(w.t.Context(), name, opts...)
	w.must(err)
	w.must(lock.SetResult(r))
	w.must(lock.Unlock(w.t.Context()))
}

// fillOutcomes creates the outcomes and job records of cluster version 7, under a name prefix.
func (w *dirWriter) fillOutcomes(prefix string) {
	for name, r := range storedResults {
		w.finish(prefix+name, r)
	}
	w.finish(prefix+"outcome/retained", storedFailure, client.AtLeast(storedMinHold))
	w.track(prefix + "outcome/retained")

	w.finish(storedJobs+prefix+"succeeded", storedSuccess)
	w.finish(storedJobs+prefix+"failed", storedSuccess)
	w.finish(storedJobs+prefix+"failed", storedFailure)
}

// expireSession lets the session of a disconnected holder expire. The log and the history record
// the holder's liveness.
func (w *dirWriter) expireSession(name string) {
	w.t.Helper()
	connected, disconnect := context.WithCancel(w.t.Context())
	defer disconnect()
	holder := testcluster.NewClient(w.t, client.Config{
		Endpoints: []string{w.endpoint}, Credential: []byte(oldCredential), TTL: 2 * time.Second, Identity: "crashed",
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			if connected.Err() != nil {
				return nil, net.ErrClosed
			}
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			if err == nil {
				context.AfterFunc(connected, func() { _ = conn.Close() })
			}
			return conn, err
		},
	})
	_, err := holder.Lock(w.t.Context(), name)
	w.must(err)
	disconnect()
	w.lock(name) // waits until the session has expired
}

// fillGuardedKey creates a key with the revision of cluster version 7, under a name prefix.
func (w *dirWriter) fillGuardedKey(prefix string) {
	name := prefix + "key/guarded"
	info, err := w.client.ReadKey(w.t.Context(), name, nil)
	w.must(err)
	guard := client.KeyGuard{
		Term: info.Term, NotAfter: info.Uptime + time.Minute,
		Revision: storedRevision, Margin: storedMargin, Owner: storedOwner,
	}
	_, err = w.client.UpdateKeysGuarded(w.t.Context(), guard,
		client.KeyUpdate{Name: name, Action: client.KeyPut, TTL: 25 * 24 * time.Hour, Value: []byte("guarded")})
	w.must(err)
	w.track(name)
}

// checkOutcomes verifies the state that fillOutcomes and expireSession created. Only a new holder
// receives the result of a free lock, so it acquires those locks in a copy of the lock table.
func checkOutcomes(t *testing.T, table *locktable.Table, state storedState) {
	t.Helper()
	for _, prefix := range state.Scenarios {
		for name, want := range storedResults {
			want.Message = "" // only the history keeps it
			if got := previousResult(t, table, prefix+name); got != want {
				t.Errorf("%s has the previous result %+v, want %+v", prefix+name, got, want)
			}
		}
	}
	for _, prefix := range state.Scenarios {
		for _, name := range []string{storedJobs + prefix + "succeeded", storedJobs + prefix + "failed"} {
			hasSucceeded := func(j locktable.Job) bool { return j.Name == name && !j.LastSuccess.IsZero() }
			if !slices.ContainsFunc(state.Jobs, hasSucceeded) {
				t.Errorf("got jobs %+v, want %s with a last success", state.Jobs, name)
			}
		}
	}
	holds := state.History.Holds
	if !slices.ContainsFunc(holds, func(r client.HoldRecord) bool { return r.Result == storedFailure }) {
		t.Error("the history has no hold with an exit code and a message")
	}
	isDisconnected := func(r client.HoldRecord) bool { return r.Liveness == client.LivenessDisconnected }
	if !slices.ContainsFunc(holds, isDisconnected) {
		t.Error("the history has no hold of a disconnected holder")
	}
}

// previousResult acquires a free lock for a stored session, and returns the result that it reports.
func previousResult(t *testing.T, table *locktable.Table, name string) client.Result {
	t.Helper()
	stored, _ := table.Lock("exclusive", 1)
	return applyAs(t, table, stored.Holders[0], func(r locktable.Request) locktable.Command {
		return &locktable.Acquire{Request: r, Names: []string{name}, Mode: locktable.Exclusive}
	}).PreviousResult
}

// checkGuardedKeys verifies the keys that fillGuardedKey created, and that their guards still
// reject a command that expects another revision.
func checkGuardedKeys(t *testing.T, c *client.Client, prefixes []string) {
	t.Helper()
	for _, prefix := range prefixes {
		name := prefix + "key/guarded"
		key, err := c.ReadKey(t.Context(), name, nil)
		if err != nil || key.Revision != storedRevision || key.Owner != storedOwner || key.AcquiredAt == 0 {
			t.Fatalf("read %s: %+v, %v; want the stored revision, owner and time of acquisition", name, key, err)
		}
		guard := client.KeyGuard{Term: key.Term, NotAfter: key.Uptime + time.Minute, Revision: storedRevision}
		for revision, want := range map[uint64]error{storedRevision: nil, storedRevision + 1: client.ErrNotHeld} {
			_, err := c.UpdateKeysGuarded(t.Context(), guard, client.KeyUpdate{
				Name: name, InUse: true, Token: key.Token, Revision: revision, Action: client.KeyConfirm,
			})
			if !errors.Is(err, want) {
				t.Errorf("confirm %s at revision %#x: %v, want %v", name, revision, err, want)
			}
		}
	}
}
