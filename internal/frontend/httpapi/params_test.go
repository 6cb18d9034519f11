package httpapi_test

import (
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/frontend/httpapi"
)

// send sends a request without validating it, and returns the status and the body.
func (n *testNode) send(method, path, body string, headers ...string) (status int, text string) {
	n.t.Helper()
	resp := n.do(method, path, body, headers...)
	defer func() { _ = resp.Body.Close() }()
	if resp.Header.Get("Content-Type") != "text/event-stream" {
		b, err := io.ReadAll(resp.Body)
		if err != nil {
			n.t.Fatal(err)
		}
		text = string(b)
	}
	return resp.StatusCode, text
}

func TestTTLInEveryNotation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		const validForOneDay = 80_000_000
		for i, test := range []struct{ query, body string }{
			{"?ttl=1d", ""}, {"?TTL=86400", "{}"}, {"", `{"ttl":86400}`}, {"", `{"ttl":"1 day"}`},
		} {
			var acquired, renewed lease
			n.doJSON("POST", "/v1/locks/a"+strconv.Itoa(i)+test.query, test.body, &acquired)
			_, short := n.acquire("b"+strconv.Itoa(i), "")
			n.doJSON("PUT", short.URL+test.query, test.body, &renewed)
			if acquired.ValidMillis < validForOneDay || renewed.ValidMillis < validForOneDay {
				t.Errorf("%q: got %+v and %+v, want leases of one day", test, acquired, renewed)
			}
		}
	})
}

// TestNoRouteIgnoresInput checks that each route rejects an unknown query parameter, field and
// header.
func TestNoRouteIgnoresInput(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		fill := strings.NewReplacer("{name}", "a", "{lease}", "a", "{id}", "a")
		for _, route := range append(httpapi.Routes(), "GET /status", "GET /snapshot", "GET /gossip",
			"GET /cluster/health", "POST /cluster/init", "POST /cluster/join", "POST /cluster/order", "POST /keyring",
			"POST /doctor", "POST /snapshot/stored") {
			if route == "GET /v1/openapi.json" { // a static file
				continue
			}
			method, path, _ := strings.Cut(fill.Replace(route), " ")
			for _, test := range [][3]string{
				{"?zebra=1", "{}", "Accept"}, {"", `{"zebra":1}`, "Accept"}, {"", "{}", "Lockd-zebra"},
			} {
				status, text := n.send(method, path+test[0], test[1], test[2], "*/*")
				if status != http.StatusBadRequest || !strings.Contains(strings.ToLower(text), "zebra") {
					t.Errorf("%s with %q: got %d %.200s, want 400 about zebra", route, test, status, text)
				}
			}
		}
	})
}

func TestInvalidInputIsNamedAndHasNoEffect(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		_, held := n.acquire("held", "")
		token := strconv.FormatUint(held.Token, 10)
		for _, test := range []struct{ request, body, want string }{
			{"POST /v1/locks/a?ttl=0", "", "every lease expires"},
			{"POST /v1/locks/a", `{"ttl":"0"}`, "every lease expires"},
			{"POST /v1/locks/a", `{"ttl":"0s"}`, "every lease expires"},
			{"POST /v1/locks/a", `{"ttl":"soon"}`, "for ttl"},
			{"POST /v1/locks/a", `{"ttl":"1m","ttl":"10m"}`, "ttl is repeated"},
			{"POST /v1/locks/a?ttl=1m", `{"ttl":"10m"}`, "ttl is repeated"},
			{"POST /v1/locks/a?sharde", "", "did you mean shared?"},
			{"POST /v1/locks/a?timeout=5", "", "did you mean ttl or wait?"},
			{"POST /v1/locks/a?id=123", "", "id must be a random UUID"},
			{"POST /v1/locks/a?name=label", "", "differs from the name in the path"},
			{"POST /v1/locks/a?priority=500", "", "priority 500"},
			{"POST /v1/locks/held/break?now&grace=1m&token=" + token, "", "now and grace"},
			{"PUT " + held.URL + "?wait=5s", "", "allowed: lease, ttl"},
			{"DELETE " + held.URL + "?outcom=failed", "", "did you mean outcome?"},
			{"DELETE " + held.URL, `{"outcome":"done"}`, "use succeeded, failed or interrupted"},
			{"DELETE " + held.URL, `{"outcome"`, "invalid request body"},
			{"GET /v1/locks?prefix=a&prefix=b", "", "prefix is repeated"},
			{"GET /v1/locks?stale=", "", "for stale"},
			{"GET /v1/watch?current=all", "", "for current"},
			{"POST /doctor", "{}}", "unexpected data"}, // from ${BODY:-{}} in a shell
		} {
			method, path, _ := strings.Cut(test.request, " ")
			status, text := n.send(method, path, test.body)
			if status != http.StatusBadRequest || !strings.Contains(text, test.want) {
				t.Errorf("%q: got %d %.300s", test, status, text)
			}
		}
		if len(n.holders("a")) > 0 || !slices.Equal(n.holders("held"), []uint64{held.Token}) {
			t.Error("a rejected request has changed a lock")
		}
	})
}

// TestEmptyValuesOfAReadAreAccepted covers the first request of a paging loop, and URL builders
// that cannot write a name without an equals sign.
func TestEmptyValuesOfAReadAreAccepted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		for _, path := range []string{
			"/v1/locks?prefix=&after=&limit=", "/v1/sessions?after=", "/v1/history?since=&until=&ended=",
			"/v1/watch?prefix=&current=",
		} {
			if status, text := n.send("GET", path, ""); status != http.StatusOK {
				t.Errorf("%s: got %d %s, want 200", path, status, text)
			}
		}
	})
}

func TestConflictingInputHasNoEffect(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		_, held := n.acquire("held", "")
		_, other := n.acquire("other", "")
		for _, test := range [][3]string{
			{"POST", "/v1/locks/a", `{"name":"b"}`},
			{"POST", "/v1/locks/a?names=b", ""},
			{"POST", "/v1/locks/a", `{"names":["a","b"]}`},
			{"POST", "/v1/locks", `{"name":"a","names":["b"]}`},
			{"POST", "/v1/locks", `{"names":[]}`},
			{"POST", "/v1/locks", `{"names":["a","a"]}`},
			{"POST", "/v1/locks?name=a&_=1", ""},
			{"POST", "/v1/locks/a?ttl_ms=5", ""},
			{"PUT", held.URL, `{"value":"x"}`},
			{"PATCH", held.URL, ""},
			{"DELETE", held.URL + "?dry_run=1", ""},
			{"DELETE", held.URL + "?delay=1m", ""},
			{"PATCH", held.URL + "?lease=" + other.Lease, `{"value":"x"}`},
			{"GET", "/v1/locks:get?name=a&name=b", ""},
			{"GET", "/v1/history?prefix=a&name=b", ""},
			{"GET", "/v1/locks:get", ""},
			{"POST", "/v1/locks?name=a?ttl=10m", ""},
			{"DELETE", "/v1/leases?lease=" + held.Lease + "?_=1", ""},
		} {
			status, text := n.send(test[0], test[1], test[2])
			if status != http.StatusBadRequest || strings.Contains(text, held.Lease[:32]) {
				t.Errorf("%q: got %d %s, want 400 without the lease ID", test, status, text)
			}
		}
		if len(n.holders("a"))+len(n.holders("b")) > 0 || len(n.holders("held"))+len(n.holders("other")) != 2 {
			t.Error("a rejected request has changed a lock")
		}
	})
}

func TestWatchWithCurrentFalseSkipsState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.acquire("before", "")
		resp := n.do("GET", "/v1/watch?current=false", "")
		defer func() { _ = resp.Body.Close() }()
		n.acquire("after", "")
		var stream []byte
		for !strings.Contains(string(stream), `"after"`) {
			chunk := make([]byte, 4096)
			size, err := resp.Body.Read(chunk)
			if err != nil {
				t.Fatal(err)
			}
			stream = append(stream, chunk[:size]...)
		}
		if strings.Contains(string(stream), `"before"`) {
			t.Errorf("got the existing holder in the stream:\n%s", stream)
		}
	})
}

func TestUUIDIsAnID(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		const uuid = "00112233-4455-6677-8899-aabbccddeeff"
		_, first := n.acquire("a", `{`+idField+`}`)
		for _, id := range []string{uuid, "{" + strings.ToUpper(uuid) + "}", "urn:uuid:" + uuid} {
			if status, l := n.acquire("a", `{"id":"`+id+`"}`); status != http.StatusOK || l.Lease != first.Lease {
				t.Errorf("id %s: got %d %+v, want the lease %s", id, status, l, first.Lease)
			}
		}
		for _, id := range []string{uuid[1:], uuid + "0", "g" + uuid[1:], "00000000-0000-0000-0000-000000000000"} {
			n.checkStatus(http.StatusBadRequest, "POST", "/v1/locks/b", `{"id":"`+id+`"}`)
		}
	})
}

func TestBearerSchemeIgnoresCase(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, withRules(t), noLoopbackTrust)
		n.checkStatus(http.StatusOK, "POST", "/v1/locks/jobs%2Fa", "", "Authorization", "bearer team")
		n.checkStatus(http.StatusOK, "GET", "/status", "", "Authorization", "BEARER root")
	})
}

func TestNameAsParameter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		for _, name := range []string{"jobs/a", "/a//b/", "..", "a/../b", "db/lock", "a/break", "a b+c&d%2F"} {
			query := "?name=" + url.QueryEscape(name)
			var l, got lease
			n.doJSON("POST", "/v1/locks"+query, "", &l)
			n.doJSON("GET", "/v1/locks:get"+query, "", &got)
			if !slices.Equal(n.holders(name), []uint64{l.Token}) || got.Name != name {
				t.Errorf("%q: got lease %+v and lock %q", name, l, got.Name)
			}
			n.checkStatus(http.StatusOK, "GET", "/v1/history"+query, "")
			n.checkStatus(http.StatusOK, "PUT", l.URL, "")
			n.checkStatus(http.StatusOK, "POST", "/v1/locks:break"+query,
				`{"token":`+strconv.FormatUint(l.Token, 10)+`}`)
			n.checkStatus(http.StatusNoContent, "DELETE", l.URL, "")
		}
	})
}

func TestNameWithUnencodedSlashes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		_, l := n.acquire("jobs/eu/backup", "")
		if !slices.Equal(n.holders("jobs/eu/backup"), []uint64{l.Token}) {
			t.Fatalf("got %+v, want a lease on jobs/eu/backup", l)
		}
		n.checkStatus(http.StatusOK, "GET", "/v1/locks/jobs/eu/backup/history", "")
		for _, operation := range []string{"release", "Release", "BREAK", "revoke", "force-unlock", "keep_alive"} {
			n.checkStatus(http.StatusNotFound, "POST", "/v1/locks/jobs/eu/backup/"+operation, "")
		}
		n.checkStatus(http.StatusBadRequest, "POST", "/v1/locks/jobs/eu/backup/brake?token=1&now", "")
		n.checkStatus(http.StatusNotFound, "PUT", l.URL+"/renew", "")
		token := strconv.FormatUint(l.Token, 10)
		n.checkStatus(http.StatusOK, "POST", "/v1/locks/jobs/eu/backup/break?token="+token, "")
		n.checkStatus(http.StatusNoContent, "DELETE", "/v1/leases/"+l.Lease, "")
	})
}
