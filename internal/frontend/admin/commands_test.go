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
	"github.com/lockd/lockd/internal/frontend/httpinput"
	"github.com/lockd/lockd/internal/test/fakenet"
)

// fakeCommand is the body of an admin command in these tests.
type fakeCommand struct {
	Kind string `json:"kind"`
	Node string `json:"node"`
}

// fakeResult is the response to a fakeCommand.
type fakeResult struct {
	Done string `json:"done"`
}

// newClusterHandler returns a handler with fake cluster endpoints. It appends each command that it
// runs to executed.
func newClusterHandler(executed *[]string) http.Handler {
	mux := newTestHandler(nil)
	HandleReport(mux, "/cluster/health",
		func(context.Context) (map[string]int, error) { return map[string]int{"margin": -1}, nil })
	HandleCommand(mux, "/cluster/init", func(context.Context, struct{}) (fakeResult, error) {
		return fakeResult{}, errors.New("this node already belongs to a cluster")
	})
	HandleCommand(mux, "/cluster/order", func(_ context.Context, cmd fakeCommand) (fakeResult, error) {
		*executed = append(*executed, fmt.Sprint(cmd))
		switch cmd.Node {
		case "n9":
			return fakeResult{}, fmt.Errorf("%w: %q", peers.ErrNode, cmd.Node)
		case "n2":
			return fakeResult{}, errors.New("quorum would be lost")
		}
		return fakeResult{cmd.Node + " was removed"}, nil
	})
	return mux
}

func TestHandleCommand(t *testing.T) {
	const contentType, removeN3 = "application/json", `{"kind":"remove","node":"n3"}`
	for _, test := range []struct {
		path, body          string
		contentType, remote string
		host                string
		code                int
		wantText, executed  string
	}{
		{
			"/cluster/order", removeN3, contentType, "127.0.0.1:9", "127.0.0.1:7403", 200, "n3 was removed",
			"{remove n3}",
		},
		{"/cluster/order", removeN3, contentType, "[::1]:9", "localhost:7403", 200, "n3 was removed", "{remove n3}"},
		{"/cluster/order", removeN3, contentType, "[::1]:9", "[::1]", 200, "n3 was removed", "{remove n3}"},
		{"/cluster/order", removeN3, contentType, "10.0.0.7:9", "127.0.0.1:7403", 403, "own machine only", ""},
		{"/cluster/order", removeN3, contentType, "127.0.0.1:9", "evil.example", 403, "own machine only", ""},
		{"/cluster/order", removeN3, "text/plain", "127.0.0.1:9", "localhost", 415, "application/json", ""},
		{
			"/cluster/order", `{"kind":"remove","nodes":"n3"}`, contentType, "127.0.0.1:9", "localhost", 400,
			"unknown field", "",
		},
		{"/cluster/order", `{`, contentType, "127.0.0.1:9", "localhost", 400, "invalid request body", ""},
		{
			"/cluster/order", `{"kind":"remove","node":"` + strings.Repeat("x", httpinput.MaxBodySize) + `"}`,
			contentType, "127.0.0.1:9", "localhost", 413, "request body exceeds", "",
		},
		{"/cluster/order", removeN3 + removeN3, contentType, "127.0.0.1:9", "localhost", 400, "unexpected data", ""},
		{"/cluster/order", "\ufeff" + removeN3, contentType, "127.0.0.1:9", "localhost", 200, "n3", "{remove n3}"},
		{"/cluster/order?node=n1", removeN3, contentType, "127.0.0.1:9", "localhost", 400, "node is repeated", ""},
		{"/cluster/order?dry-run", removeN3, contentType, "127.0.0.1:9", "localhost", 400, `"dry-run"`, ""},
		{"/cluster/init", "", contentType, "127.0.0.1:9", "localhost", 409, "already belongs to a cluster", ""},
		{
			"/cluster/order", `{"kind":"remove","node":"n9"}`, contentType, "127.0.0.1:9", "localhost", 404,
			"no such node", "{remove n9}",
		},
		{
			"/cluster/order", `{"kind":"remove","node":"n2"}`, contentType, "127.0.0.1:9", "localhost", 409,
			"quorum would be lost", "{remove n2}",
		},
		{"/cluster/init", `{}`, contentType, "127.0.0.1:9", "localhost", 409, "already belongs to a cluster", ""},
	} {
		var executed []string
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, test.path, strings.NewReader(test.body))
		r.RemoteAddr, r.Host = test.remote, test.host
		r.Header.Set("Content-Type", test.contentType)
		w := httptest.NewRecorder()
		newClusterHandler(&executed).ServeHTTP(w, r)
		if w.Code != test.code || !strings.Contains(w.Body.String(), test.wantText) ||
			strings.Join(executed, "") != test.executed {
			t.Errorf("%s from %s to %s: got %d %q, executed %v; want %d %q, executed %q", test.body, test.remote,
				test.host, w.Code, w.Body, executed, test.code, test.wantText, test.executed)
		}
	}
	var executed []string
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/cluster/order", strings.NewReader(removeN3))
	r.RemoteAddr, r.Host = "127.0.0.1:9", "localhost"
	r.Header.Set("Content-Type", contentType)
	r.Header.Set("X-Forwarded-For", "10.0.0.7")
	w := httptest.NewRecorder()
	if newClusterHandler(&executed).ServeHTTP(w, r); w.Code != 403 || len(executed) > 0 {
		t.Errorf("request via proxy: got %d %q, want 403 and no command", w.Code, w.Body)
	}
	for _, path := range []string{"/cluster/order", "/cluster/init"} {
		if w := doRequest(t, newClusterHandler(&executed), "GET", path); w.Code != 405 {
			t.Errorf("GET %s: got status %d, want 405", path, w.Code)
		}
	}
	w = doRequest(t, newClusterHandler(&executed), "GET", "/cluster/health")
	if w.Code != 200 || !strings.Contains(w.Body.String(), `"margin": -1`) {
		t.Errorf("GET /cluster/health: got %d %s, want 200 with margin -1", w.Code, w.Body)
	}
}

// TestTimedOutCommandSendsResponse checks that the write deadline leaves time to report a command
// that reached its timeout.
func TestTimedOutCommandSendsResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := fakenet.New().Host("127.0.0.1")
		listener, err := host.Listen("127.0.0.1:7403")
		if err != nil {
			t.Fatal(err)
		}
		handler := newTestHandler(nil)
		HandleCommand(handler, "/cluster/order", func(ctx context.Context, _ fakeCommand) (fakeResult, error) {
			<-ctx.Done()
			return fakeResult{}, fmt.Errorf("outcome unknown: %w", context.Cause(ctx))
		})
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan error, 1)
		go func() { served <- Serve(ctx, listener, 256, handler, slog.New(slog.DiscardHandler)) }()
		transport := &http.Transport{
			DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
				return host.Dial(ctx, address)
			},
		}
		defer transport.CloseIdleConnections()
		req, err := http.NewRequestWithContext(
			ctx,
			http.MethodPost,
			"http://127.0.0.1:7403/cluster/order",
			strings.NewReader(`{"kind":"transfer"}`),
		)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/json")
		resp, err := (&http.Client{Transport: transport}).Do(req)
		if err != nil {
			t.Fatalf("no response: %v", err)
		}
		body, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusConflict || !strings.Contains(string(body), "outcome unknown") {
			t.Errorf("got %s %q, %v; want 409 with the command's error", resp.Status, body, err)
		}
		_ = resp.Body.Close()
		cancel()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
}
