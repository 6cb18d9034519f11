package httpapi_test

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

func TestAcquireSeveralNames(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		var l, retry, conflict struct {
			lease
			Names []string
		}
		n.doJSON("POST", "/v1/locks", `{"names":["a","b"],`+idField+`}`, &l)
		if !slices.Equal(l.Names, []string{"a", "b"}) || !slices.Equal(n.holders("b"), []uint64{l.Token}) {
			t.Fatalf("got %+v, want one lease on a and b", l)
		}
		if n.doJSON("POST", "/v1/locks", `{"names":["b","a"],`+idField+`}`, &retry); retry.Token != l.Token {
			t.Errorf("retry: got %+v, want token %d", retry, l.Token)
		}
		for _, names := range []string{`["a"]`, `["a","c"]`, `["a","b","c"]`, `["c","a"]`} {
			n.checkStatus(http.StatusUnprocessableEntity, "POST", "/v1/locks", `{"names":`+names+`,`+idField+`}`)
		}
		status := n.doJSON("POST", "/v1/locks", `{"names":["c","b","d"]}`, &conflict)
		if status != http.StatusConflict || conflict.Why.Obstacle != "held" || len(n.holders("c")) > 0 {
			t.Errorf("overlapping names: got %d %+v, want 409 with the obstacle on b", status, conflict.Why)
		}
		n.checkStatus(http.StatusNoContent, "DELETE", l.URL, "")
		if tokens := n.holders("b"); len(tokens) > 0 {
			t.Errorf("after the release: got holders %d of b, want none", tokens)
		}
	})
}

func TestRetryReportsPreviousHoldOfEveryName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.acquire("b", `{"shared":true}`) // keeps the state of b in memory
		_, broken := n.acquire("b", `{"shared":true}`)
		n.checkStatus(http.StatusOK, "POST", "/v1/locks/b/break", fmt.Sprintf(`{"token":%d,"now":true}`, broken.Token))
		for _, attempt := range []string{"first request", "retry"} {
			var l lease
			n.doJSON("POST", "/v1/locks", `{"names":["a","b"],"shared":true,`+idField+`}`, &l)
			if l.Previous != "broken" {
				t.Errorf("%s: got previous %q, want broken", attempt, l.Previous)
			}
		}
	})
}

// TestRetryNeedsPermissionForEveryName checks the lookup by ID, which bypasses the client port.
func TestRetryNeedsPermissionForEveryName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, withRules(t))
		n.checkStatus(http.StatusOK, "POST", "/v1/locks", `{"name":"jobs/a",`+idField+`}`,
			"Authorization", "Bearer team")
		n.checkStatus(http.StatusForbidden, "POST", "/v1/locks", `{"names":["jobs/a","secret"],`+idField+`}`,
			"Authorization", "Bearer team")
	})
}

// TestTooManyNamesFailBeforeLookup uses the ID of an existing lease, so a lookup would return 422.
func TestTooManyNamesFailBeforeLookup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		query := url.Values{}
		for i := range locktypes.MaxNames {
			query.Add("names", strconv.Itoa(i))
		}
		path := "/v1/locks?" + query.Encode()
		n.checkStatus(http.StatusOK, "POST", path, `{`+idField+`}`)
		n.checkStatus(http.StatusBadRequest, "POST", path+"&names=a", `{`+idField+`}`)
	})
}

func TestSetValue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		_, l := n.acquire("a", `{"value":"starting"}`)
		for _, value := range []string{"50%", ""} {
			status := n.doJSON("PATCH", l.URL, `{"value":"`+value+`"}`, nil)
			info, err := n.client.Get(t.Context(), "a")
			if status != http.StatusNoContent || err != nil || string(info.Holders[0].Value) != value {
				t.Errorf("set %q: got status %d, then %+v, %v", value, status, info, err)
			}
		}
		wrongID := "/v1/leases/" + strings.Repeat("1", 32) + l.Lease[32:]
		n.checkStatus(http.StatusGone, "PATCH", wrongID, `{"value":"x"}`)
		n.checkStatus(http.StatusBadRequest, "PATCH", l.URL, `{"value":"`+strings.Repeat("x", 100<<10)+`"}`)
		n.checkStatus(http.StatusNoContent, "DELETE", l.URL, "")
		n.checkStatus(http.StatusGone, "PATCH", l.URL, `{"value":"x"}`)
	})
}

func TestDelayedRelease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		_, l := n.acquire("a", `{"ttl":"1h"}`)
		path := "/v1/leases?lease=" + url.QueryEscape(l.Lease)
		for _, rejected := range []string{
			l.URL + "?delay=10m", path + "&after=soon", path + "&after=-1s", path + "&after=31d",
		} {
			n.checkStatus(http.StatusBadRequest, "DELETE", rejected, "")
		}
		n.checkStatus(http.StatusNoContent, "DELETE", l.URL+"?after=10m", "")
		n.checkStatus(http.StatusGone, "PUT", l.URL, `{"ttl":"1h"}`)
		n.checkStatus(http.StatusGone, "DELETE", l.URL, "")
		info, err := n.client.Get(t.Context(), "a")
		if err != nil || len(info.Holders) != 1 || info.Holders[0].Left > 10*time.Minute {
			t.Errorf("got %+v, %v; want a lock that is unavailable for at most 10m", info, err)
		}
	})
}

func TestReleaseWithOutcome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		_, l := n.acquire("a", `{}`)
		for _, query := range []string{"outcome=done", "exit_code=-1", "exit_code=three", "message=why"} {
			n.checkStatus(http.StatusBadRequest, "DELETE", "/v1/leases?lease="+l.Lease+"&"+query, "")
			n.checkStatus(http.StatusBadRequest, "DELETE", l.URL+"?"+query, "")
		}
		n.checkStatus(http.StatusNoContent, "DELETE", l.URL+"?exit_code=3&message=disk+full", "")
		for _, attempt := range []string{"first request", "retry"} {
			var next apitypes.PreviousResult
			n.doJSON("POST", "/v1/locks/a", `{`+idField+`}`, &next)
			if next.PreviousOutcome != "failed" || next.PreviousExitCode == nil || *next.PreviousExitCode != 3 {
				t.Errorf("%s: got %+v, want a failure with exit code 3", attempt, next)
			}
		}
		var h apitypes.History
		n.doJSON("GET", "/v1/history?outcome=failed,interrupted&latest", "", &h)
		if len(h.Holds) != 1 || h.Holds[0].Outcome != "failed" || h.Holds[0].Message != "disk full" {
			t.Errorf("got %+v, want the failed hold", h.Holds)
		}
		n.checkStatus(http.StatusBadRequest, "GET", "/v1/history?outcome=expired", "")
	})
}

func TestShortLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		for _, ttl := range []string{`"50ms"`, "0.05"} {
			var l struct {
				ValidMillis int64 `json:"valid_ms"`
			}
			name := "/v1/locks/" + url.PathEscape(ttl)
			if status := n.doJSON("POST", name, `{"ttl":`+ttl+`}`, &l); status != http.StatusOK || l.ValidMillis < 0 {
				t.Errorf("ttl %s: got status %d and valid_ms %d, want 200 and at least 0", ttl, status, l.ValidMillis)
			}
			n.checkStatus(http.StatusOK, "POST", name, `{"wait":"30s"}`)
		}
	})
}
