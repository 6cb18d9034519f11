package client_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

var notStarted = client.Result{Outcome: client.OutcomeFailed, HasExitCode: true, ExitCode: 127, Message: "not found"}

func jobOptions() []client.Option {
	return []client.Option{client.AtLeast(time.Minute), client.RetryFailed(), client.ExpectEvery(time.Hour)}
}

func onlyJob(t *testing.T, c *client.Client) client.Job {
	t.Helper()
	jobs := mustGet[client.JobTable](t)(c.Jobs(t.Context(), "")).Jobs
	if len(jobs) != 1 {
		t.Fatalf("got jobs %+v, want one", jobs)
	}
	return jobs[0]
}

func succeed(t *testing.T, l *client.Lock) {
	t.Helper()
	must(t, l.SetResult(client.Result{Outcome: client.OutcomeSucceeded}))
	must(t, l.Unlock(t.Context()))
}

func TestInvalidJobOptionsNeedNoCluster(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), endedContext(t)
		for i, test := range []struct {
			err  error
			want string
		}{
			{errOf(c.Lock(ctx, "x", client.RetryFailed())), "requires AtLeast"},
			{errOf(c.LockAll(ctx, []string{"x", "y"}, jobOptions()...)), "one exclusive lock"},
			{errOf(c.Lock(ctx, "x", append(jobOptions(), client.Shared())...)), "one exclusive lock"},
			{errOf(c.Lock(ctx, "x", client.ExpectEvery(0))), "ExpectEvery"},
			{errOf(c.Lock(ctx, "x", client.ExpectEvery(367*24*time.Hour))), "ExpectEvery"},
			{errOf(c.Lock(ctx, "x", client.AtMost(0))), "AtMost"},
			{errOf(c.TryLease(ctx, "x", time.Hour, client.AtMost(time.Hour))), "AtMost"},
			{c.ForgetJob(ctx, ""), "name is empty"},
			{c.ReportNotStarted(ctx, nil, notStarted), "0 lock names"},
			{c.ReportNotStarted(ctx, []string{"x"}, client.Result{}), "OutcomeFailed"},
			{c.ReportNotStarted(ctx, []string{"x"}, client.ResultOf(nil)), "OutcomeFailed"},
		} {
			if !errors.Is(test.err, client.ErrInvalid) || !strings.Contains(test.err.Error(), test.want) {
				t.Errorf("case %d: got %v, want ErrInvalid with %q", i, test.err, test.want)
			}
		}
	})
}

func TestJobsDescribesRuns(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		l := mustLock(t, c, "x", jobOptions()...)
		time.Sleep(3 * time.Second)
		j := onlyJob(t, c)
		if j.Status != client.JobRunning || j.Last != nil || !j.LastSuccess.IsZero() || j.Interval != time.Hour ||
			j.Running.Token != l.Token() || j.Running.Holder.Identity != "a" || !j.Running.Ended.IsZero() {
			t.Errorf("during the first run: got %+v with the run %+v", j, j.Running)
		}
		succeed(t, l)
		j = onlyJob(t, c)
		if j.Status != client.JobSucceeded || j.Running != nil || j.Last.Duration.Round(time.Second) != 3*time.Second ||
			!j.Last.Ended.Equal(j.LastSuccess) || j.Due.Sub(j.LastSuccess) != 90*time.Minute {
			t.Errorf("after a success: got %+v with the run %+v", j, j.Last)
		}
	})
}

func TestJobsReadsAllPages(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		p.onResponse = func(m wire.Message) []wire.Message {
			const pageSize = 400
			if r, ok := m.(*wire.JobsReply); ok {
				r.More = r.More || len(r.Jobs) > pageSize
				r.Jobs, r.Full = r.Jobs[:min(len(r.Jobs), pageSize)], true
			}
			return []wire.Message{m}
		}
		var names, got []string
		for i := range 1100 {
			names = append(names, fmt.Sprintf("jobs/%04d", i))
		}
		for batch := range slices.Chunk(append([]string{"a", "z"}, names...), 64) {
			succeed(t, mustGet[*client.Lock](t)(c.LockAll(t.Context(), batch, client.ExpectEvery(time.Hour))))
		}
		table := mustGet[client.JobTable](t)(c.Jobs(t.Context(), "jobs/"))
		for _, j := range table.Jobs {
			got = append(got, j.Name)
		}
		if !slices.Equal(got, names) || !table.Full {
			t.Errorf("got %d jobs (full: %t), want %d in order from a full table", len(got), table.Full, len(names))
		}
	})
}

func TestForgetJobKeepsLock(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), t.Context()
		succeed(t, mustLock(t, c, "x", jobOptions()...))
		l := mustLock(t, c, "x")
		must(t, c.ForgetJob(ctx, "x"))
		must(t, l.Unlock(ctx))
		wantMatch(t, c.ForgetJob(ctx, "x"), client.ErrNotFound)
		mustLock(t, c, "x", jobOptions()...)
		onlyJob(t, c)
	})
}

func TestForgetJobWithLostResponse(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		succeed(t, mustLock(t, c, "x", jobOptions()...))
		p.drop(wire.TypeReply)
		time.AfterFunc(time.Second, func() { p.withMutex(func() { p.onResponse = nil }) })
		must(t, c.ForgetJob(t.Context(), "x"))
	})
}

func TestReportNotStarted(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), t.Context()
		must(t, c.ReportNotStarted(ctx, []string{"no job"}, notStarted))
		must(t, c.ReportNotStarted(ctx, []string{"x"}, notStarted, jobOptions()...))
		if j := onlyJob(t, c); j.Status != client.JobFailed || j.Last == nil || j.Last.Result != notStarted {
			t.Errorf("got %+v with the run %+v, want the reported failure", j, j.Last)
		}
		l := mustGet[*client.Lock](t)(c.TryLock(ctx, "x", jobOptions()...))
		if got := l.PreviousResult(); got != (client.Result{}) {
			t.Errorf("PreviousResult() = %+v, want none", got)
		}
		succeed(t, l)
		must(t, c.ReportNotStarted(ctx, []string{"x"}, notStarted, jobOptions()...))
		if j := onlyJob(t, c); j.Status != client.JobSucceeded {
			t.Errorf("a report during the minimum hold time changed the status to %v", j.Status)
		}
	})
}

func TestSkipIsNoErrorInTraces(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		succeed(t, mustLock(t, env.newClient("a"), "x", jobOptions()...))
		recorder := tracetest.NewSpanRecorder()
		c := env.newClient("b", func(c *client.Config) {
			c.TracerProvider = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
		})
		wantMatch(t, errOf(c.Lock(t.Context(), "x", jobOptions()...)), client.ErrSkipped)
		span, want := recorder.Ended()[0], attribute.String("lockd.outcome", "not_acquired")
		if span.Status().Code == codes.Error || !slices.Contains(span.Attributes(), want) {
			t.Errorf("got status %v and attributes %v, want no error and %v", span.Status(), span.Attributes(), want)
		}
	})
}
