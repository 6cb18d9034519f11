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

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/tier"
)

// readWatch starts a watch on a node and returns one second of its output. It calls onStart, if not
// nil, after the response header has arrived.
func (b *bubbleCluster) readWatch(t *testing.T, node, query, lastID string, onStart func()) string {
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
	if onStart != nil {
		onStart()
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

// read processes the bytes of one connection. It discards an incomplete message at the end.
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

// TestEventSourceResumesAtEveryByte truncates a stream at every byte offset and reconnects to
// another node. Together, the two connections must deliver the events of the full stream, or a
// complete resync.
func TestEventSourceResumesAtEveryByte(t *testing.T) {
	initialState := []string{"resync", "granted a", "granted b", "current"}
	changes := []string{"granted c", "granted d"}
	finalState := []string{"resync", "granted a", "granted b", "granted c", "granted d", "current"}
	for query, want := range map[string][]string{
		"prefix=": changes,
		"current": slices.Concat(initialState, changes),
		"after=" + strings.Repeat("1", 32) + "-5": slices.Concat(initialState, changes),
	} {
		t.Run(query, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := startBubbleCluster(t)
				defer b.close(t)
				lock := func(names ...string) {
					if _, err := b.client.LockAll(t.Context(), names); err != nil {
						t.Fatal(err)
					}
				}
				lock("a", "b")
				stream := b.readWatch(t, "n1", query, "", func() {
					time.Sleep(time.Second)
					lock("c", "d") // one log entry with two events
				})
				minOffset := 0
				if !slices.Contains(want, "resync") {
					// Skip the first message, because a client cannot resume before it has received
					// an ID.
					minOffset = strings.Index(stream, "\n\n") + 2
				}
				resumedStreams := map[string]string{} // by Last-Event-ID
				for offset := minOffset; offset <= len(stream); offset++ {
					var source eventSource
					source.read(t, stream[:offset])
					expected := finalState
					if minOffset > 0 || slices.Contains(source.events, "current") {
						expected = want
					}
					if resumedStreams[source.lastID] == "" {
						resumedStreams[source.lastID] = b.readWatch(t, "n2", query, source.lastID, nil)
					}
					source.read(t, resumedStreams[source.lastID])
					if !slices.Equal(source.events, expected) || source.lastID == "" {
						t.Fatalf("stream truncated after %q:\ngot %q with ID %q, want %q",
							stream[:offset], source.events, source.lastID, expected)
					}
				}
			})
		})
	}
}

func TestWatchEndsOnlyIfItsNodeFallsBehind(t *testing.T) {
	tier.System(t)
	for name, c := range map[string]struct {
		fault   func(b *bubbleCluster, follower int)
		locks   int
		wantEnd bool
	}{
		"election": {func(b *bubbleCluster, _ int) { b.nodes.Isolate(b.nodes.Name(b.nodes.MustLeader())) }, 1, false},
		"cut off":  {func(b *bubbleCluster, i int) { b.nodes.Isolate(b.nodes.Name(i)) }, 1, true},
		// A follower applies a limited amount of log ahead of its disk.
		"stalled disk": {
			func(b *bubbleCluster, i int) { b.nodes.Nodes[i].Config.Disk.SetSyncDelay(50 * time.Second) }, 300, true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := startBubbleCluster(t)
				defer b.close(t)
				follower := (b.nodes.MustLeader() + 1) % 3
				lock := func(name string, options ...client.Option) {
					l, err := b.client.Lock(t.Context(), name, options...)
					if err == nil {
						err = l.Unlock(t.Context())
					}
					if err != nil {
						t.Fatal(err)
					}
				}
				stream := b.readWatch(t, b.nodes.Name(follower), "name=last", "", func() {
					c.fault(b, follower)
					for range c.locks {
						lock("other", client.Value(make([]byte, 64<<10)))
					}
					lock("last")
					time.Sleep(20 * time.Second)
				})
				b.nodes.Nodes[follower].Config.Disk.SetSyncDelay(0)
				hasEnded := strings.Contains(stream, "resume on another node")
				hasEvent := strings.Contains(stream, `"last"`)
				if hasEnded != c.wantEnd || hasEvent == c.wantEnd {
					t.Errorf("got stream %q; want an error: %t, or else the event", stream, c.wantEnd)
				}
			})
		})
	}
}
