package kubernetes_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/gateway/kubernetes"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

const (
	collectionPath  = "/apis/coordination.k8s.io/v1/namespaces/ns/leases"
	leasePath       = collectionPath + "/job"
	lockName        = "ns/job"
	tokenAnnotation = "lockd.dev/fencing-token"
)

// An object has the fields of a Lease and of a Status that tests use.
type object struct {
	Metadata struct {
		Name            string            `json:"name,omitempty"`
		ResourceVersion string            `json:"resourceVersion,omitempty"`
		Labels          map[string]string `json:"labels,omitempty"`
		Annotations     map[string]string `json:"annotations,omitempty"`
	} `json:"metadata"`
	Spec struct {
		Holder      string `json:"holderIdentity"`
		Seconds     int    `json:"leaseDurationSeconds"`
		AcquireTime string `json:"acquireTime,omitempty"`
		RenewTime   string `json:"renewTime,omitempty"`
	} `json:"spec"`
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`
}

func newLease(holder string, seconds int) object {
	var o object
	o.Metadata.Name = "job"
	return o.with(holder, seconds)
}

// with returns a copy of a Lease with another holder and duration.
func (o object) with(holder string, seconds int) object {
	o.Spec.Holder, o.Spec.Seconds = holder, seconds
	return o
}

func (o object) token() string { return o.Metadata.Annotations[tokenAnnotation] }

func (o object) String() string {
	data, _ := json.Marshal(o)
	return string(data)
}

// A user sends requests to one handler.
type user struct {
	t       *testing.T
	gateway *gateway.Gateway
	handler http.Handler
	address string
	header  http.Header
}

func newUser(t *testing.T, options gateway.Options) user {
	t.Helper()
	g, err := gateway.New(options)
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { _ = g.Run(ctx) })
	t.Cleanup(func() { cancel(); wg.Wait() })
	handler := kubernetes.NewHandler(g, kubernetes.Options{Version: "1.2.3", LoopbackOnly: true})
	return user{t, g, handler, "192.0.2.1:1000", http.Header{}}
}

// withHeader returns a copy of u that also sends a header.
func (u user) withHeader(name, value string) user {
	u.header = u.header.Clone()
	u.header.Set(name, value)
	return u
}

func (u user) send(method, path, body string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(u.t.Context(), method, "http://127.0.0.1:7443"+path, strings.NewReader(body))
	r.RemoteAddr, r.Header = u.address, u.header
	if host := u.header.Get("Host"); host != "" {
		r.Host = host
	}
	w := httptest.NewRecorder()
	u.handler.ServeHTTP(w, r)
	return w
}

// expect sends a request and checks its status code and the reason of a failure.
func (u user) expect(code int, reason, method, path, body string) object {
	u.t.Helper()
	w := u.send(method, path, body)
	var o object
	if err := json.Unmarshal(w.Body.Bytes(), &o); err != nil || w.Code != code || o.Reason != reason {
		u.t.Fatalf("%s %s %.200s: got %d %s (%v), want %d %s", method, path, body, w.Code, w.Body, err, code, reason)
	}
	return o
}

func (u user) get() object {
	u.t.Helper()
	return u.expect(200, "", "GET", leasePath, "")
}

func (u user) create(o object) object {
	u.t.Helper()
	return u.expect(201, "", "POST", collectionPath, o.String())
}

func (u user) update(o object) object {
	u.t.Helper()
	return u.expect(200, "", "PUT", leasePath, o.String())
}

func (u user) expectConflict(o object) {
	u.t.Helper()
	u.expect(409, "Conflict", "PUT", leasePath, o.String())
}

func (u user) expectFree() {
	u.t.Helper()
	u.expect(404, "NotFound", "GET", leasePath, "")
}

// inCluster runs f in a bubble with a single node and a user of one gateway.
func inCluster(t *testing.T, f func(*testing.T, *testcluster.Cluster, user), options ...func(int, *lockd.Config)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 1, options...)
		f(t, c, newUser(t, gateway.Options{Client: clientConfig(c)}))
	})
}

func clientConfig(c *testcluster.Cluster) client.Config {
	return client.Config{Endpoints: c.Endpoints(), Dial: c.Net.Host("gateway").Dial}
}

func nativeClient(t *testing.T, c *testcluster.Cluster, identity string) *client.Client {
	t.Helper()
	config := clientConfig(c)
	config.Identity = identity
	native, err := client.New(config)
	must(t, err)
	t.Cleanup(func() { _ = native.Close(context.Background()) })
	return native
}

func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
