package httpapi_test

import (
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/frontend/httpapi"
)

// send sends a request without validating it, and returns the status, the warnings and the body.
func (n *testNode) send(method, path, body string, headers ...string) (status int, warnings, text string) {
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
	return resp.StatusCode, strings.Join(resp.Header["Warning"], "\n"), text
}

func TestTTLInEveryNotation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		const validForOneDay = 80_000_000
		for i, test := range []struct{ query, body string }{
			{"?ttl=1d", ""}, {"?TTL=86400", "{}"}, {"", `{"ttl":86400}`}, {"?ttl=24h", `{"ttl":"1 day"}`},
		} {
			var acquired, renewed lease
			n.doJSON("POST", "/v1/locks/a"+strconv.Itoa(i)+test.query, test.body, &acquired)
			_, short := n.acquire("b"+strconv.Itoa(i), "")
			n.doJSON("PUT", short.URL+test.query, test.body, &renewed)
			if acquired.ValidMillis < validForOneDay || renewed.ValidMillis < validForOneDay {
				t.Errorf("%q: got %+v and %+v, want leases of one day", test, acquired, renewed)
			}
		}
		if status, _, text := n.send("POST", "/v1/locks/c?ttl=0", ""); status != 400 || len(n.holders("c")) > 0 {
			t.Errorf("ttl=0: got %d %s, want 400 and no holder", status, text)
		}
		status, warnings, _ := n.send("POST", "/v1/locks/c", `{"ttl":"0s"}`)
		if status != http.StatusOK || !strings.Contains(warnings, "default") {
			t.Errorf(`ttl "0s": got %d with warnings %q, want 200 and a warning`, status, warnings)
		}
	})
}

// TestNoRouteIgnoresInput checks that each route reports an unknown query parameter, field and
// header, as an error or as a warning.
func TestNoRouteIgnoresInput(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		fill := strings.NewReplacer("{name}", "a", "{lease}", "a", "{id}", "a")
		for _, route := range append(httpapi.Routes(), "GET /", "GET /health", "GET /ready", "GET /status",
			"GET /snapshot", "GET /gossip", "GET /cluster/health", "POST /cluster/init", "POST /cluster/join",
			"POST /cluster/order", "POST /keyring") {
			method, path, _ := strings.Cut(fill.Replace(route), " ")
			for _, test := range [][3]string{
				{"?zebra=1", "{}", "Accept"}, {"", `{"zebra":1}`, "Accept"}, {"", "{}", "Lockd-zebra"},
			} {
				status, warnings, text := n.send(method, path+test[0], test[1], test[2], "*/*")
				if !strings.Contains(strings.ToLower(warnings), "zebra") &&
					(status != http.StatusBadRequest || !strings.Contains(text, "zebra")) {
					t.Errorf("%s with %q: got %d %.200s, want an error or warning about zebra",
						route, test, status, text)
				}
			}
		}
	})
}

func TestHarmlessInputKeepsWorking(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		_, _, acquired := n.send("POST", "/v1/locks/a?nocache=1", "")
		_, path, _ := strings.Cut(acquired, `"url": "`)
		path, _, _ = strings.Cut(path, `"`)
		n.checkStatus(http.StatusOK, "PUT", path+"?wait=5s", "")
		n.checkStatus(http.StatusNoContent, "DELETE", path+"?ttl=60s", acquired)
	})
}

// TestRequestsOfReleasedPrograms sends unusual requests for which 0.2.0 had the intended result.
func TestRequestsOfReleasedPrograms(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		const oneMinute, tenMinutes = `"valid_ms": \d{5},`, `"valid_ms": \d{6},`
		for _, test := range []struct{ request, body, header, wantWarning, wantBody string }{
			{"POST /v1/locks/a", `{"ttl":"0"}`, "Accept", "default", oneMinute},
			{"POST /v1/locks/b", `{"ttl":"1m","ttl":"10m"}`, "Accept", "last value", tenMinutes},
			{"POST /v1/locks/c?_dc=1700000000", "", "Accept", "'_dc'", oneMinute},
			{"POST /v1/locks/d?key=gateway-key", "", "Accept", "'key'", oneMinute},
			{"POST /v1/locks/e?note=50%&ttl=10m", "", "Accept", "'note'", tenMinutes},
			{"POST /v1/locks/f?job=1;run=2", "", "Accept", "'run'", oneMinute},
			{"POST /v1/locks/g", "", "X-Lockd-Auth", "Authorization: Bearer", oneMinute},
			{"POST /v1/locks/h?id=123", `{"ttl":"10m"}`, "Accept", "id must be a random UUID", tenMinutes},
			{"POST /v1/locks/i?ttl=1m", `{"ttl":"10m"}`, "Accept", "ttl is repeated", tenMinutes},
			{"POST /v1/locks/j?name=label&ttl=10m", "", "Accept", "differs from the name in the path", tenMinutes},
			{"POST /v1/locks/k?priority=500&owner=me", "", "Accept", "priority 500", oneMinute},
			{"POST /v1/locks/l?timeout=5", "", "X-TTL", "did you mean ttl or wait?", oneMinute},
			{"GET /v1/locks?prefix=a&prefix=b", "", "Accept", "first value", `"name": "a"`},
			{"GET /snapshot?stale=maybe", "", "Accept", "neither true nor false", ""},
			{"GET /ready", "", "X-Lockd-Auth", "Authorization: Bearer", "ready"},
			{"GET /v1/watch?current=all", "", "Accept", "current", ""},
			{"POST /doctor", "{}}", "Accept", "after the JSON", "version"}, // from ${BODY:-{}} in a shell
		} {
			method, path, _ := strings.Cut(test.request, " ")
			status, warnings, text := n.send(method, path, test.body, test.header, "*/*")
			if status != http.StatusOK || !strings.Contains(warnings, test.wantWarning) ||
				!regexp.MustCompile(test.wantBody).MatchString(text) {
				t.Errorf("%q: got %d with warnings %q: %.200s", test, status, warnings, text)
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
			status, _, text := n.send(test[0], test[1], test[2])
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
