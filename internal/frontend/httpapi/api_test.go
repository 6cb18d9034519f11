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

// node is a node to ask, and a client that works beside.
type node struct {
	t       testing.TB
	address string
	beside  *client.Client
}

func start(t *testing.T, with ...func(int, *lockd.Config)) *node {
	c := testcluster.Start(t, 1, with...)
	return &node{t, c.Addresses(0).HTTP, beside(t, c.Endpoints())}
}

func beside(t *testing.T, endpoints []string) *client.Client {
	c, err := client.New(client.Config{Endpoints: endpoints, Identity: "beside"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(t.Context()) })
	return c
}

// httpClient has its own connections: closing an httptest.Server closes those of the default transport, also under a parallel test.
var httpClient = &http.Client{Transport: new(http.Transport)}

// call sends a request, with headers as pairs. The caller closes the answer's body.
func (n *node) call(method, path, body string, headers ...string) *http.Response {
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
	answer, err := httpClient.Do(r)
	if err != nil {
		n.t.Fatal(err)
	}
	return answer
}

// ask returns the status of an answer, and its JSON in into unless that is nil.
func (n *node) ask(method, path, body string, into any, headers ...string) int {
	n.t.Helper()
	answer := n.call(method, path, body, headers...)
	text, err := io.ReadAll(answer.Body)
	if err := answer.Body.Close(); err != nil {
		n.t.Fatal(err)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	conforms(n.t, body, answer, text)
	if into != nil {
		if err := json.Unmarshal(text, into); err != nil {
			n.t.Fatalf("%s %s: %s: %v\n%s", method, path, answer.Status, err, text)
		}
	}
	return answer.StatusCode
}
