package httpapi_test

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// testNode is a node under test, with a Go client for setting up and inspecting locks.
type testNode struct {
	t       testing.TB
	address string
	client  *client.Client
}

func startNode(t *testing.T, options ...func(int, *lockd.Config)) *testNode {
	c := testcluster.Start(t, 1, options...)
	return &testNode{t, c.Addresses(0).HTTP, newClient(t, c.Endpoints())}
}

func newClient(t *testing.T, endpoints []string) *client.Client {
	c, err := client.New(client.Config{Endpoints: endpoints, Identity: "go-client"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(t.Context()) })
	return c
}

// httpClient has its own transport, because closing an httptest.Server closes the connections of
// the default transport, which parallel tests may be using.
var httpClient = &http.Client{Transport: new(http.Transport)}

// do sends a request. The headers are name-value pairs. The caller must close the response body.
func (n *testNode) do(method, path, body string, headers ...string) *http.Response {
	n.t.Helper()
	r, err := http.NewRequestWithContext(n.t.Context(), method, "http://"+n.address+path, strings.NewReader(body))
	if err != nil {
		n.t.Fatal(err)
	}
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	resp, err := httpClient.Do(r)
	if err != nil {
		n.t.Fatal(err)
	}
	return resp
}

// doJSON sends a request, validates it and its response against openapi.json, and returns the
// status code. If dst is not nil, the response body is decoded into it.
func (n *testNode) doJSON(method, path, body string, dst any, headers ...string) int {
	n.t.Helper()
	resp := n.do(method, path, body, headers...)
	text, err := io.ReadAll(resp.Body)
	if err := resp.Body.Close(); err != nil {
		n.t.Fatal(err)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	checkAgainstSpec(n.t, body, resp, text)
	if dst != nil {
		if err := json.Unmarshal(text, dst); err != nil {
			n.t.Fatalf("%s %s: %s: %v\n%s", method, path, resp.Status, err, text)
		}
	}
	return resp.StatusCode
}
