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
)

type listed struct {
	Locks  []struct{ Name string }
	Groups []string
	Next   string
}

func (l *listed) names() []string {
	var names []string
	for _, one := range l.Locks {
		names = append(names, one.Name)
	}
	return names
}

// TestListInPages: every lock and every group is told once, whatever the size of the pages.
func TestListInPages(t *testing.T) {
	t.Parallel()
	n := start(t)
	names := []string{"a", "jobs", "jobs/", "jobs/a/b", "jobs0", "zoo/1", "zoo/2", "zoo/x/1"}
	for i := range 250 { // more than are read one by one
		names = append(names, fmt.Sprintf("many/%03d", i))
	}
	for _, name := range names {
		if _, err := n.beside.Lock(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	for _, limit := range []string{"1", "2", "100"} {
		var locks, groups []string
		for page, after := 0, ""; page < 10; page++ {
			var l listed
			if status := n.ask("GET", "/v1/locks?delimiter=/&limit="+limit+"&after="+url.QueryEscape(after), "", &l); status != http.StatusOK {
				t.Fatalf("status %d", status)
			}
			locks, groups = append(locks, l.names()...), append(groups, l.Groups...)
			if after = l.Next; after == "" {
				break
			}
		}
		if want := []string{"a", "jobs", "jobs0"}; !slices.Equal(locks, want) {
			t.Errorf("limit %s: locks %q, want %q", limit, locks, want)
		}
		if want := []string{"jobs/", "many/", "zoo/"}; !slices.Equal(groups, want) {
			t.Errorf("limit %s: groups %q, want %q", limit, groups, want)
		}
	}
	var l listed
	n.ask("GET", "/v1/locks?delimiter=/&prefix=zoo/", "", &l)
	if !slices.Equal(l.names(), []string{"zoo/1", "zoo/2"}) || !slices.Equal(l.Groups, []string{"zoo/x/"}) {
		t.Errorf("below zoo/ there are %q and %q", l.names(), l.Groups)
	}
	n.ask("GET", "/v1/locks?held_by=beside&prefix=zoo/&limit=2", "", &l)
	if !slices.Equal(l.names(), []string{"zoo/1", "zoo/2"}) || l.Next != "zoo/2" {
		t.Errorf("a holder has %q, and more behind %q", l.names(), l.Next)
	}
}

// TestWatch: a watch tells what happens, and goes on behind an event.
func TestWatch(t *testing.T) {
	t.Parallel()
	n := start(t)
	answer := n.call("GET", "/v1/watch?prefix=jobs/", "")
	defer func() { _ = answer.Body.Close() }()
	if kind := answer.Header.Get("Content-Type"); kind != "text/event-stream" {
		t.Fatalf("the answer is %q", kind)
	}
	l, err := n.beside.Lock(t.Context(), "jobs/nightly")
	if err != nil {
		t.Fatal(err)
	}
	id, event := next(t, bufio.NewScanner(answer.Body))
	if event["event"] != "granted" || event["name"] != "jobs/nightly" || event["revision"] != id || event["identity"] != "beside" {
		t.Errorf("event %s: %v", id, event)
	}
	if err := l.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	again := n.call("GET", "/v1/watch?prefix=jobs/", "", "Last-Event-ID", id)
	defer func() { _ = again.Body.Close() }()
	if _, event := next(t, bufio.NewScanner(again.Body)); event["event"] != "ended" || event["how"] != "released" {
		t.Errorf("behind the grant came %v", event)
	}
}

// next returns the next event of a stream.
func next(t *testing.T, lines *bufio.Scanner) (id string, event map[string]any) {
	t.Helper()
	for lines.Scan() {
		if text, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
			id = text
		}
		if text, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
			valid(t, []byte(text), "components", "schemas", "Event")
			if err := json.Unmarshal([]byte(text), &event); err != nil {
				t.Fatal(err)
			}
			return id, event
		}
	}
	t.Fatal("the stream has ended", lines.Err())
	return "", nil
}

// TestNamesStayText: a name is one segment of the path, whatever is in it.
func TestNamesStayText(t *testing.T) {
	t.Parallel()
	n := start(t)
	for _, name := range []string{
		"jobs/nightly", "a//b", "a/../b", "/", "..", "50%", "%2F", "a b+c?d#e&f;g", `"<script>alert(1)</script>'`, "\u202egnp.exe", "a:b", "history", strings.Repeat("x", 512),
	} {
		if _, err := n.beside.Lock(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		var shown struct {
			Name    string
			Held    int
			Holders []struct{ Identity string }
			Why     struct{ Obstacle string }
		}
		if status := n.ask("GET", "/v1/locks/"+url.PathEscape(name), "", &shown); status != http.StatusOK || shown.Name != name || shown.Held != 1 ||
			shown.Holders[0].Identity != "beside" || shown.Why.Obstacle != "held" {
			t.Errorf("%q: %d %+v", name, status, shown)
		}
	}
	for _, path := range []string{"/v1/locks/a/b", "/v1/locks/a//b", "/v1/nothing", "/v1/", "/v1/locks/"} {
		var p struct{ Code string }
		if status := n.ask("GET", path, "", &p); status != http.StatusNotFound || p.Code != "no-route" {
			t.Errorf("%s: %d %+v", path, status, p)
		}
	}
}
