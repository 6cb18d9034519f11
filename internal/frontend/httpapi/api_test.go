package httpapi_test

import (
	"context"
	"encoding/json"
	"io"
	"net"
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
	address string // host and port in the URL of a request
	http    *http.Client
	client  *client.Client
}

// startNode starts a single node in a synctest bubble.
func startNode(t *testing.T, options ...func(int, *lockd.Config)) *testNode {
	t.Helper()
	return connect(t, testcluster.StartBubble(t, 1, append(options, testcluster.BubbleLocalHTTP)...), 0)
}

// connect returns node i of a cluster in a synctest bubble. Requests appear to come from the node's
// own machine.
func connect(t *testing.T, c *testcluster.Cluster, i int) *testNode {
	t.Helper()
	dial := c.Net.Host("client").Dial
	transport := &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx, c.Addresses(i).HTTP) },
	}
	t.Cleanup(transport.CloseIdleConnections)
	return &testNode{
		t: t, address: "127.0.0.1:7403", http: &http.Client{Transport: transport},
		client: testcluster.NewClient(t, client.Config{Endpoints: c.Endpoints(), Dial: dial, Identity: "go-client"}),
	}
}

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
	resp, err := n.http.Do(r)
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
	if dst != nil && resp.StatusCode != http.StatusNoContent {
		if err := json.Unmarshal(text, dst); err != nil {
			n.t.Fatalf("%s %s: %s: %v\n%s", method, path, resp.Status, err, text)
		}
	}
	return resp.StatusCode
}
