package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/test/fakenet"
)

// order is what the orders of these tests say.
type order struct {
	Kind string `json:"kind"`
	Node string `json:"node"`
}

// done is the answer to them.
type done struct {
	Done string `json:"done"`
}

// clusterOf returns a handler whose orders are written down in told.
func clusterOf(told *[]string) http.Handler {
	mux := adminOf(nil)
	Report(mux, "/cluster/health", func(context.Context) (map[string]int, error) { return map[string]int{"margin": -1}, nil })
	Handle(mux, "/cluster/init", func(context.Context, struct{}) (done, error) {
		return done{}, errors.New("this node belongs to a cluster already")
	})
	Handle(mux, "/cluster/order", func(_ context.Context, o order) (done, error) {
		*told = append(*told, fmt.Sprint(o))
		switch o.Node {
		case "n9":
			return done{}, fmt.Errorf("%w: %q", peers.ErrNode, o.Node)
		case "n2":
			return done{}, errors.New("now 2 of 3")
		}
		return done{o.Node + " is removed"}, nil
	})
	return mux
}

func TestHTTPOrders(t *testing.T) {
	const kind = "application/json"
	for _, test := range []struct {
		path, body   string
		kind, remote string
		host         string
		code         int
		text, told   string
	}{
		{"/cluster/order", `{"kind":"remove","node":"n3"}`, kind, "127.0.0.1:9", "127.0.0.1:7403", 200, "n3 is removed", "{remove n3}"},
		{"/cluster/order", `{"kind":"remove","node":"n3"}`, kind, "[::1]:9", "localhost:7403", 200, "n3 is removed", "{remove n3}"},
		{"/cluster/order", `{"kind":"remove","node":"n3"}`, kind, "[::1]:9", "[::1]", 200, "n3 is removed", "{remove n3}"},
		{"/cluster/order", `{"kind":"remove","node":"n3"}`, kind, "10.0.0.7:9", "127.0.0.1:7403", 403, "own machine only", ""},
		{"/cluster/order", `{"kind":"remove","node":"n3"}`, kind, "127.0.0.1:9", "evil.example", 403, "own machine only", ""},
		{"/cluster/order", `{"kind":"remove","node":"n3"}`, "text/plain", "127.0.0.1:9", "localhost", 415, "application/json", ""},
		{"/cluster/order", `{"kind":"remove","nodes":"n3"}`, kind, "127.0.0.1:9", "localhost", 400, "unknown field", ""},
		{"/cluster/order", `{`, kind, "127.0.0.1:9", "localhost", 400, "not understood", ""},
		{"/cluster/order", `{"kind":"remove","node":"` + strings.Repeat("x", httpBodyMax) + `"}`, kind, "127.0.0.1:9", "localhost", 400, "not understood", ""},
		{"/cluster/order", `{"kind":"remove","node":"n9"}`, kind, "127.0.0.1:9", "localhost", 404, "no such node", "{remove n9}"},
		{"/cluster/order", `{"kind":"remove","node":"n2"}`, kind, "127.0.0.1:9", "localhost", 409, "now 2 of 3", "{remove n2}"},
		{"/cluster/init", `{}`, kind, "127.0.0.1:9", "localhost", 409, "belongs to a cluster already", ""},
	} {
		var told []string
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, test.path, strings.NewReader(test.body))
		r.RemoteAddr, r.Host = test.remote, test.host
		r.Header.Set("Content-Type", test.kind)
		w := httptest.NewRecorder()
		clusterOf(&told).ServeHTTP(w, r)
		if w.Code != test.code || !strings.Contains(w.Body.String(), test.text) || strings.Join(told, "") != test.told {
			t.Errorf("%s from %s to %s: %d %q, told %v; want %d %q, %q", test.body, test.remote, test.host, w.Code, w.Body, told, test.code, test.text, test.told)
		}
	}
	var told []string
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/cluster/order", strings.NewReader(`{"kind":"remove","node":"n3"}`))
	r.RemoteAddr, r.Host = "127.0.0.1:9", "localhost"
	r.Header.Set("Content-Type", kind)
	r.Header.Set("X-Forwarded-For", "10.0.0.7")
	w := httptest.NewRecorder()
	if clusterOf(&told).ServeHTTP(w, r); w.Code != 403 || len(told) > 0 {
		t.Errorf("passed on by a proxy: %d %q", w.Code, w.Body)
	}
	for _, path := range []string{"/cluster/order", "/cluster/init"} {
		if w := ask(t, clusterOf(&told), "GET", path); w.Code != 405 {
			t.Errorf("GET %s: %d", path, w.Code)
		}
	}
	if w := ask(t, clusterOf(&told), "GET", "/cluster/health"); w.Code != 200 || !strings.Contains(w.Body.String(), `"margin": -1`) {
		t.Errorf("GET /cluster/health: %d %s", w.Code, w.Body)
	}
}

// TestTheEndOfALongOrderIsTold: an order that has used all its time has an end too, and who gave it hears it.
func TestTheEndOfALongOrderIsTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := fakenet.New().Host("127.0.0.1")
		listener, err := host.Listen("127.0.0.1:7403")
		if err != nil {
			t.Fatal(err)
		}
		handler := adminOf(nil)
		Handle(handler, "/cluster/order", func(ctx context.Context, _ order) (done, error) {
			<-ctx.Done()
			return done{}, fmt.Errorf("it may have been done: %w", context.Cause(ctx))
		})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- Serve(ctx, listener, nil, handler, slog.New(slog.DiscardHandler)) }()
		from := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return host.Dial(ctx, address) }}
		defer from.CloseIdleConnections()
		q, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://127.0.0.1:7403/cluster/order", strings.NewReader(`{"kind":"transfer"}`))
		if err != nil {
			t.Fatal(err)
		}
		q.Header.Set("Content-Type", "application/json")
		r, err := (&http.Client{Transport: from}).Do(q)
		if err != nil {
			t.Fatalf("the answer is lost: %v", err)
		}
		text, err := io.ReadAll(r.Body)
		if err != nil || r.StatusCode != http.StatusConflict || !strings.Contains(string(text), "it may have been done") {
			t.Errorf("%s: %s, %v", r.Status, text, err)
		}
		_ = r.Body.Close()
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}
