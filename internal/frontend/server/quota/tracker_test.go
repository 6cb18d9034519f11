package quota_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/quota"
	"github.com/lockd/lockd/internal/security/access"
)

func TestRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 10
		var tracker quota.Tracker
		id := &access.Identity{Name: "app", Quota: access.Quota{Requests: rate}}
		for i := range rate {
			if retryAfter := tracker.Admit(id, false); retryAfter != 0 {
				t.Fatalf("request %d: Admit = %v, want 0", i, retryAfter)
			}
			tracker.EndQuery(id.Name)
		}
		if got, want := tracker.Admit(id, false), time.Second/rate; got != want {
			t.Errorf("request above the limit: Admit = %v, want %v", got, want)
		}
		if got := tracker.Admit(id, true); got != 0 {
			t.Errorf("urgent request above the limit: Admit = %v, want 0", got)
		}
		time.Sleep(time.Second)
		if got := tracker.Admit(id, false); got != 0 {
			t.Errorf("request after one second: Admit = %v, want 0", got)
		}
		if requests, _ := tracker.Usage(id.Name); requests != rate {
			t.Errorf("got %d requests in the last second, want %d", requests, rate)
		}
	})
}

func TestConnectionLimit(t *testing.T) {
	var tracker quota.Tracker
	var first, second quota.Conn
	id := &access.Identity{Name: "app", Quota: access.Quota{Connections: 1}}
	if !tracker.Connect(&first, id) {
		t.Fatal("first connection was rejected")
	}
	if tracker.Connect(&second, id) {
		t.Fatal("second connection was accepted with a limit of 1")
	}
	tracker.Reassign(&first, &access.Identity{Name: "other"})
	if !tracker.Connect(&second, id) {
		t.Error("second connection was rejected after the first was reassigned")
	}
	tracker.Disconnect(&first)
	if _, connections := tracker.Usage("other"); connections != 0 {
		t.Errorf("got %d connections after Disconnect, want 0", connections)
	}
}
