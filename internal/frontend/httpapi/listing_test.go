package httpapi_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
)

type detailedListResponse struct {
	Locks       []apitypes.ListedLock
	Groups      []string
	GroupTotals map[string]apitypes.GroupTotals `json:"group_totals"`
}

func TestListHoldersAndTotals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		var session string
		for _, name := range []string{"jobs/Nightly<b>", "jobs/weekly", "top"} {
			l, err := n.client.Lock(t.Context(), name)
			if err != nil {
				t.Fatal(err)
			}
			session = l.Session().ID().String()
		}
		list := func(query string) (l detailedListResponse) {
			if status := n.doJSON("GET", "/v1/locks?"+query, "", &l); status != http.StatusOK {
				t.Fatalf("%s: got status %d, want 200", query, status)
			}
			return l
		}
		states := map[string]string{"": "connected", "&stale=true": "unknown", "&held_by=go": "connected"}
		for query, state := range states {
			locks := list("search=nightly" + query).Locks
			if len(locks) != 1 || locks[0].Name != "jobs/Nightly<b>" || locks[0].Holder == nil {
				t.Fatalf("%q: got %+v, want one lock with its holder", query, locks)
			}
			if h := locks[0].Holder; h.Identity != "go-client" || h.Session != session || h.Program == "" ||
				h.Liveness.State != state {
				t.Errorf("%q: got holder %+v, want go-client in state %s", query, h, state)
			}
		}
		if l := list("delimiter=/"); l.GroupTotals != nil {
			t.Errorf("got totals %v, which were not requested", l.GroupTotals)
		}
		l := list("delimiter=/&totals=true")
		if g := l.GroupTotals["jobs/"]; len(l.GroupTotals) != 1 || g.Locks != 2 || g.Held != 2 || g.Partial {
			t.Errorf("got totals %+v, want two held locks in jobs/", l.GroupTotals)
		}
		for _, path := range []string{
			"/v1/locks?totals=true", "/v1/locks?delimiter=/&totals=maybe", "/v1/locks?stale=maybe",
			"/v1/locks?search=%ff", "/v1/locks?search=" + strings.Repeat("x", 513), "/v1/sessions?stale=maybe",
		} {
			n.checkStatus(http.StatusBadRequest, "GET", path, "")
		}
	})
}

func TestGetSession(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		l, err := n.client.Lock(t.Context(), "held")
		if err != nil {
			t.Fatal(err)
		}
		if status, _ := n.acquire("busy", `{"ttl": "1h"}`); status != http.StatusOK {
			t.Fatalf("got status %d, want 200", status)
		}
		path := "/v1/sessions/" + l.Session().ID().String()
		var s apitypes.Session
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, err = n.client.Lock(ctx, "busy", client.OnQueued(func(client.QueueInfo) {
			defer cancel()
			n.doJSON("GET", path, "", &s)
			n.checkStatus(http.StatusOK, "GET", path+"?stale=true", "")
		}))
		if err == nil {
			t.Fatal("acquired a lock that is leased")
		}
		if s.Liveness.State != "connected" || len(s.Holds) != 1 || s.Holds[0].Token != l.Token() || len(s.Waits) != 1 ||
			!slices.Equal(s.Waits[0].Names, []string{"busy"}) || s.Waits[0].Mode != "exclusive" || s.More {
			t.Errorf("got %+v, want a connected session with one hold and one wait", s)
		}
		n.checkStatus(http.StatusNotFound, "GET", "/v1/sessions/"+strings.Repeat("1", 32), "")
		n.checkStatus(http.StatusBadRequest, "GET", "/v1/sessions/12", "")
	})
}

func TestHolderFilterIgnoresCase(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.doJSON("POST", "/v1/locks/a", `{"identity":"Nightly-Ärger"}`, nil)
		for text, want := range map[string]int{"Nightly": 1, "nIGHTLY": 1, "%C3%A4RGER": 1, "daily": 0} {
			var l listResponse
			if n.doJSON("GET", "/v1/locks?held_by="+text, "", &l); len(l.names()) != want {
				t.Errorf("held_by=%s: got locks %q, want %d", text, l.names(), want)
			}
		}
	})
}
