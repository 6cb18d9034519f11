package server_test

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func TestJobStatuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newRestrictedCluster(t)
		a, b := cluster.connectAs("a"), cluster.connectAs("b")
		ref, seq := a.openPrivateSession(1), uint64(0)
		start := func(name string) uint64 {
			seq++
			m := a.newAcquire(ref, seq, 0, name)
			m.Options = []wire.Option{{Tag: locktypes.TagExpectEvery, Number: 2000}}
			return a.call(m, wire.Granted).Token
		}
		run := func(name string, outcome locktypes.Outcome) {
			token := start(name)
			seq++
			m := a.newRelease(ref, seq, name, token)
			m.Options = []wire.Option{{Tag: locktypes.TagOutcome, Number: uint64(outcome)}}
			a.call(m, wire.OK)
		}
		run("hidden", locktypes.Failed)
		run("tmp/failed", locktypes.Failed)
		run("tmp/retrying", locktypes.Interrupted)
		run("tmp/stopped", locktypes.Succeeded)
		run("tmp/late", locktypes.Succeeded)
		start("tmp/hung")
		time.Sleep(4 * time.Second)
		run("tmp/fine", locktypes.Succeeded)
		start("tmp/retrying")
		start("tmp/late")
		start("tmp/new")
		cluster.propose(locktable.Encode(&locktable.Acquire{
			Options: &locktable.Options{Jobs: 1},
			Session: ref, Seq: seq + 1,
			Names: []string{"tmp/former prefix"}, Mode: locktable.Exclusive,
		}))

		b.send(&wire.ListJobs{ID: b.nextID()})
		got := map[string]string{}
		for _, job := range expect[*wire.JobsReply](b).Jobs {
			got[job.Name] = job.Status.String()
		}
		want := map[string]string{
			"tmp/failed": "failed", "tmp/retrying": "interrupted", "tmp/stopped": "overdue", "tmp/late": "running",
			"tmp/hung": "hung", "tmp/fine": "succeeded", "tmp/new": "running", "tmp/former prefix": "unmonitored",
		}
		if !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestJobStandbysAreNotContention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		request := func(id byte, wantCode wire.Code, options ...wire.Option) (*testClient, wire.Ref, uint64) {
			c := cluster.connect(0)
			ref := c.openSession(id)
			m := c.newAcquire(ref, 1, time.Hour, "job")
			m.MinHold, m.Options = time.Hour, options
			return c, ref, c.call(m, wantCode).Token
		}
		checkWaited := func(when string, want time.Duration) {
			t.Helper()
			time.Sleep(5 * time.Second)
			for _, name := range []string{"job", ""} {
				var waited, longest time.Duration
				minutes, _ := cluster.nodes[0].srv.History().Timeline(name)
				for _, m := range minutes {
					waited, longest = waited+m.Waited, max(longest, m.Longest)
				}
				if waited.Round(time.Second) != want || longest.Round(time.Second) != 0 {
					t.Errorf("%s: Timeline(%q): got %v waited and a longest wait of %v, want %v and 0s",
						when, name, waited, longest, want)
				}
			}
		}
		retry := wire.Option{Tag: locktypes.TagRetryFailed, Number: 1}
		c, ref, token := request(1, wire.Granted, retry)
		request(2, wire.Queued, retry)
		request(3, wire.Queued, retry)
		checkWaited("during the run", 0)

		request(4, wire.Queued) // granted at the release
		request(5, wire.Queued)
		release := c.newRelease(ref, 2, "job", token)
		release.Options = []wire.Option{{Tag: locktypes.TagOutcome, Number: uint64(locktypes.Succeeded)}}
		c.call(release, wire.OK)
		checkWaited("with an ordinary waiter", 5*time.Second)
	})
}
