package httpapi_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

type listResponse struct {
	Locks  []struct{ Name string }
	Groups []string
	Next   string
}

func (l *listResponse) names() []string {
	var names []string
	for _, lock := range l.Locks {
		names = append(names, lock.Name)
	}
	return names
}

// TestListPagination checks that every lock and group is returned exactly once, for any page size.
func TestListPagination(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		names := []string{"a", "jobs", "jobs/", "jobs/a/b", "jobs0", "zoo/1", "zoo/2", "zoo/x/1"}
		for i := range 250 { // exceeds the page size
			names = append(names, fmt.Sprintf("many/%03d", i))
		}
		for _, name := range names {
			if _, err := n.client.Lock(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
		for _, limit := range []string{"1", "2", "100"} {
			var locks, groups []string
			for page, after := 0, ""; page < 10; page++ {
				var l listResponse
				status := n.doJSON("GET", "/v1/locks?delimiter=/&limit="+limit+"&after="+url.QueryEscape(after), "", &l)
				if status != http.StatusOK {
					t.Fatalf("got status %d, want 200", status)
				}
				locks, groups = append(locks, l.names()...), append(groups, l.Groups...)
				if after = l.Next; after == "" {
					break
				}
			}
			if want := []string{"a", "jobs", "jobs0"}; !slices.Equal(locks, want) {
				t.Errorf("limit %s: got locks %q, want %q", limit, locks, want)
			}
			if want := []string{"jobs/", "many/", "zoo/"}; !slices.Equal(groups, want) {
				t.Errorf("limit %s: got groups %q, want %q", limit, groups, want)
			}
		}
		var l listResponse
		n.doJSON("GET", "/v1/locks?delimiter=/&prefix=zoo/", "", &l)
		if !slices.Equal(l.names(), []string{"zoo/1", "zoo/2"}) || !slices.Equal(l.Groups, []string{"zoo/x/"}) {
			t.Errorf("prefix zoo/: got locks %q and groups %q, want zoo/1, zoo/2 and zoo/x/", l.names(), l.Groups)
		}
		n.doJSON("GET", "/v1/locks?held_by=go-client&prefix=zoo/&limit=2", "", &l)
		if !slices.Equal(l.names(), []string{"zoo/1", "zoo/2"}) || l.Next != "zoo/2" {
			t.Errorf("held_by: got locks %q and next %q, want zoo/1, zoo/2 and next zoo/2", l.names(), l.Next)
		}
	})
}

// TestWatch checks that a watch streams events and resumes from Last-Event-ID.
func TestWatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		resp := n.do("GET", "/v1/watch?prefix=jobs/", "")
		defer func() { _ = resp.Body.Close() }()
		if contentType := resp.Header.Get("Content-Type"); contentType != "text/event-stream" {
			t.Fatalf("got Content-Type %q, want text/event-stream", contentType)
		}
		l, err := n.client.Lock(t.Context(), "jobs/nightly")
		if err != nil {
			t.Fatal(err)
		}
		id, event := nextEvent(t, bufio.NewScanner(resp.Body))
		if event["event"] != "granted" || event["name"] != "jobs/nightly" || event["revision"] != id ||
			event["identity"] != "go-client" {
			t.Errorf("event %s: got %v, want the grant of jobs/nightly", id, event)
		}
		if err := l.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		resumed := n.do("GET", "/v1/watch?prefix=jobs/", "", "Last-Event-ID", id)
		defer func() { _ = resumed.Body.Close() }()
		_, event = nextEvent(t, bufio.NewScanner(resumed.Body))
		if event["event"] != "ended" || event["how"] != "released" {
			t.Errorf("after resuming: got %v, want the release", event)
		}
	})
}

// nextEvent reads the next event from a stream.
func nextEvent(t *testing.T, lines *bufio.Scanner) (id string, event map[string]any) {
	t.Helper()
	for lines.Scan() {
		if text, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
			id = text
		}
		if text, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
			validateJSON(t, []byte(text), "components", "schemas", "Event")
			if err := json.Unmarshal([]byte(text), &event); err != nil {
				t.Fatal(err)
			}
			return id, event
		}
	}
	t.Fatal("unexpected end of stream:", lines.Err())
	return "", nil
}

// TestSpecialCharactersInNames checks that any escaped lock name is treated as a single path
// segment.
func TestSpecialCharactersInNames(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		for _, name := range []string{
			"jobs/nightly", "a//b", "a/../b", "/", "..", "50%", "%2F", "a b+c?d#e&f;g", `"<script>alert(1)</script>'`,
			"\u202egnp.exe", "a:b", "history", strings.Repeat("x", 512),
		} {
			if _, err := n.client.Lock(t.Context(), name); err != nil {
				t.Fatal(err)
			}
			var got struct {
				Name    string
				Held    int
				Holders []struct{ Identity string }
				Why     struct{ Obstacle string }
			}
			status := n.doJSON("GET", "/v1/locks/"+url.PathEscape(name), "", &got)
			if status != http.StatusOK || got.Name != name || got.Held != 1 || got.Holders[0].Identity != "go-client" ||
				got.Why.Obstacle != "held" {
				t.Errorf("lock %q: got %d %+v, want 200 and one holder", name, status, got)
			}
		}
		for _, path := range []string{
			"/v1/locks/a/unlock", "/v1/locks/a/", "/v1/locks/a//b", "/v1/nothing", "/v1/", "/v1/locks/",
		} {
			var p struct{ Code string }
			if status := n.doJSON("GET", path, "", &p); status != http.StatusNotFound || p.Code != "no-route" {
				t.Errorf("GET %s: got %d %+v, want 404 no-route", path, status, p)
			}
		}
	})
}
