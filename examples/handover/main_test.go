package main

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// lineWriter sends each write to a channel as one line.
type lineWriter chan string

func (l lineWriter) Write(b []byte) (int, error) {
	l <- strings.TrimSpace(string(b))
	return len(b), nil
}

// TestHandOver checks that the newer worker prepares and then takes over from the older one.
func TestHandOver(t *testing.T) {
	tier.System(t)
	cluster := testcluster.Start(t, 1)
	t.Setenv("LOCKD_ENDPOINTS", strings.Join(cluster.Endpoints(), ","))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	output, done := make(lineWriter, 10), make(chan error, 2)
	expect := func(want string) {
		t.Helper()
		if got := <-output; !strings.HasPrefix(got, want) {
			t.Errorf("got output %q, want prefix %q", got, want)
		}
	}
	for release := range 2 {
		go func() {
			if err := run(ctx, 1+release, output); err != nil {
				err = fmt.Errorf("release %d: %w", 1+release, err)
				done <- err
				return
			}
			done <- nil
		}()
		if release == 0 {
			expect("release 1 is working with token ")
		}
	}
	expect("release 1 is handing over to release 2")
	expect("release 2 is preparing to take over")
	expect("release 2 is working with token ")
	if err := <-done; err != nil {
		t.Error(err)
	}
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
