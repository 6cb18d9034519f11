package main

import (
	"context"
	"strings"
	"testing"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// lineWriter sends each write to a channel as one line.
type lineWriter chan string

func (l lineWriter) Write(b []byte) (int, error) {
	l <- strings.TrimSpace(string(b))
	return len(b), nil
}

// TestWatch starts with one running job, and checks that a second job's start and end are reported.
func TestWatch(t *testing.T) {
	tier.System(t)
	cluster := testcluster.Start(t, 1)
	t.Setenv("LOCKD_ENDPOINTS", strings.Join(cluster.Endpoints(), ","))
	c, err := client.New(client.Config{Endpoints: cluster.Endpoints(), Identity: "w"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close(context.WithoutCancel(t.Context())) }()
	if _, err := c.Lock(t.Context(), "jobs/a"); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	output, done := make(lineWriter, 10), make(chan error, 1)
	go func() { done <- run(ctx, "jobs/", output) }()
	expect := func(want string) {
		t.Helper()
		if got := <-output; got != want {
			t.Errorf("got output %q, want %q", got, want)
		}
	}
	expect("1 jobs running")
	l, err := c.Lock(t.Context(), "jobs/b")
	if err != nil {
		t.Fatal(err)
	}
	expect("jobs/b granted: w; 2 jobs running")
	if err := l.Unlock(t.Context()); err != nil {
		t.Error(err)
	}
	expect("jobs/b ended: w; 1 jobs running")
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
