package main

import (
	"context"
	"runtime"
	"testing"
	"time"
	"weak"
)

// grantingSession grants every lock. Like a Redlock client, it has no goroutine that refers to it.
type grantingSession struct{ session }

func (*grantingSession) lock(context.Context, string, []byte) (func(context.Context) error, error) {
	return func(context.Context) error { return nil }, nil
}

func TestHoldKeepsSessionsReachable(t *testing.T) {
	var opened weak.Pointer[grantingSession]
	connect := func(context.Context, []string, time.Duration) (session, error) {
		s := new(grantingSession)
		opened = weak.Make(s)
		return s, nil
	}
	saved := optionalSystems
	t.Cleanup(func() { optionalSystems = saved })
	optionalSystems = []system{{name: "granting", connect: connect}}

	j := job{System: "granting", Endpoints: []string{"unused"}, Clients: 1, Locks: 1}
	for _, name := range []string{"hold", "holders"} {
		stop := make(chan struct{})
		ready := func(stats) error {
			runtime.GC()
			if opened.Value() == nil {
				t.Errorf("%s: the session was garbage collected while it held a lock", name)
			}
			close(stop)
			return nil
		}
		if _, err := workloads[name](t.Context(), j, ready, stop); err != nil {
			t.Fatal(err)
		}
	}
}
