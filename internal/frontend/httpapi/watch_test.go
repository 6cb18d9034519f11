package httpapi_test

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// readWatch returns everything that a watch on a node sends until the cluster is idle. It calls
// started, if that is not nil, after the response header has arrived.
func (b *bubbleCluster) readWatch(t *testing.T, node, query, lastID string, started func()) string {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+node+":7403/v1/watch?"+query, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Host = "localhost"
	if lastID != "" {
		r.Header.Set("Last-Event-ID", lastID)
	}
	resp, err := b.http.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	if started != nil {
		started()
	}
	time.AfterFunc(time.Second, cancel)
	body, _ := io.ReadAll(resp.Body) // cancel ends the stream
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s", resp.Status, body)
	}
	return string(body)
}

// eventSource interprets event streams as the HTML standard specifies for EventSource.
type eventSource struct {
	lastID string
	events []string // kind and lock name of each event since the last resync
}

// read processes the bytes of one connection. It discards an incomplete block at the end.
func (s *eventSource) read(t *testing.T, stream string) {
	t.Helper()
	var id, data string // the standard starts each connection with an empty ID buffer
	for line := range strings.Lines(stream) {
		switch field, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": "); {
		case field == "id":
			id = value
		case field == "data":
			data = value
		case line == "\n":
			s.lastID = id
			s.dispatch(t, data)
			data = ""
		}
	}
}

func (s *eventSource) dispatch(t *testing.T, data string) {
	t.Helper()
	if data == "" {
		return
	}
	var e struct{ Event, Name string }
	if err := json.Unmarshal([]byte(data), &e); err != nil {
		t.Fatal(err)
	}
	if e.Event == "resync" {
		s.events = nil
	}
	s.events = append(s.events, strings.TrimSpace(e.Event+" "+e.Name))
}

// TestEventSourceResumesAtEveryByte cuts a stream at every byte and reconnects to another node. The
// events of both connections must add up to the uncut stream, or to a complete resync.
func TestEventSourceResumesAtEveryByte(t *testing.T) {
	before := []string{"resync", "granted a", "granted b", "current"}
	changes := []string{"granted c", "granted d"}
	after := []string{"resync", "granted a", "granted b", "granted c", "granted d", "current"}
	for query, want := range map[string][]string{
		"prefix=": changes,
		"current": slices.Concat(before, changes),
		"after=" + strings.Repeat("1", 32) + "-5": slices.Concat(before, changes),
	} {
		t.Run(query, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := startBubble(t)
				defer b.close(t)
				lock := func(names ...string) {
					if _, err := b.client.LockAll(t.Context(), names); err != nil {
						t.Fatal(err)
					}
				}
				lock("a", "b")
				stream := b.readWatch(t, "n1", query, "", func() {
					time.Sleep(time.Second)
					lock("c", "d") // two events of one entry
				})
				first := 0
				if !slices.Contains(want, "resync") {
					first = strings.Index(stream, "\n\n") + 2 // the watch starts with its first block
				}
				resumed := map[string]string{} // by Last-Event-ID
				for cut := first; cut <= len(stream); cut++ {
					var source eventSource
					source.read(t, stream[:cut])
					expected := after
					if first > 0 || slices.Contains(source.events, "current") {
						expected = want
					}
					if resumed[source.lastID] == "" {
						resumed[source.lastID] = b.readWatch(t, "n2", query, source.lastID, nil)
					}
					source.read(t, resumed[source.lastID])
					if !slices.Equal(source.events, expected) || source.lastID == "" {
						t.Fatalf("cut after %q:\ngot %q with ID %q, want %q",
							stream[:cut], source.events, source.lastID, expected)
					}
				}
			})
		})
	}
}
