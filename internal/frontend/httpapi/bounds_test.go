package httpapi_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// TestRoomForOthers: however many one caller watches, another one can watch too, and all get an answer.
func TestRoomForOthers(t *testing.T) {
	t.Parallel()
	rules := filepath.Join(t.TempDir(), "access.yaml")
	text := fmt.Sprintf("identities: { many: { may: [{ watch: '' }], credentials: ['%v', '%v'] } }", access.HashOf([]byte("a")), access.HashOf([]byte("b")))
	if err := os.WriteFile(rules, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	n := start(t, func(_ int, c *lockd.Config) { c.AccessFile = rules })
	for _, credential := range []string{"a", "b"} {
		watches := 0
		for ; watches < 256; watches++ {
			answer := n.call("GET", "/v1/watch", "", "Authorization", "Bearer "+credential)
			defer func() { _ = answer.Body.Close() }()
			if answer.StatusCode == http.StatusServiceUnavailable && answer.Header.Get("Retry-After") != "" {
				break
			}
			if answer.StatusCode != http.StatusOK {
				t.Fatalf("watch %d: %s", watches, answer.Status)
			}
		}
		if watches != 32 {
			t.Errorf("%s has %d watches", credential, watches)
		}
	}
	if status := n.ask("GET", "/v1/locks", "", nil, "Authorization", "Bearer a"); status != http.StatusOK {
		t.Errorf("beside all watches: %d", status)
	}
}

// TestStopEndsWaits: a node that stops tells those who wait, and is not kept by those who watch.
func TestStopEndsWaits(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	n := &node{t, c.Addresses(0).HTTP, beside(t, c.Endpoints())}
	if _, err := n.beside.Lock(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	watch := n.call("GET", "/v1/watch", "")
	defer func() { _ = watch.Body.Close() }()
	queued := n.whenQueued(1, func() {})
	told := make(chan int, 1)
	go func() {
		status, _ := n.acquire("a", `{"wait":"1m"}`)
		told <- status
	}()
	<-queued
	began := time.Now()
	c.Stop(0)
	if took := time.Since(began); took > 5*time.Second {
		t.Errorf("the node took %v to stop", took)
	}
	if status := <-told; status != http.StatusServiceUnavailable {
		t.Errorf("who waits is told %d", status)
	}
}

// TestManyCallers: there is room for more callers than clients.
func TestManyCallers(t *testing.T) {
	t.Parallel()
	rules := filepath.Join(t.TempDir(), "access.yaml")
	var text strings.Builder
	text.WriteString("identities:\n  many:\n    may: [{ hold: '' }]\n    credentials:\n")
	for i := range 300 {
		fmt.Fprintf(&text, "      - '%v'\n", access.HashOf([]byte(strconv.Itoa(i))))
	}
	if err := os.WriteFile(rules, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	n := start(t, func(_ int, c *lockd.Config) { c.AccessFile = rules })
	for i := range 300 {
		if status := n.ask("GET", "/v1/locks/a", "", nil, "Authorization", "Bearer "+strconv.Itoa(i)); status != http.StatusOK {
			t.Fatalf("caller %d is answered %d", i, status)
		}
	}
}
