//go:build linux

package fencing_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/guard"
	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/nodeproject"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

func TestMain(m *testing.M) {
	// Closing an httptest.Server also closes the default transport's idle connections, which can
	// fail a request in a parallel test.
	http.DefaultClient.Transport = new(http.Transport)
	m.Run()
	java.Remove()
}

func startGoService(t *testing.T) string {
	var value []byte // no mutex: the middleware must serialize access
	accounts := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			value, _ = io.ReadAll(r.Body)
		}
		_, _ = w.Write(value)
	})
	mux := http.NewServeMux()
	var gate guard.Gate
	accountID := func(r *http.Request) string { return r.PathValue("id") }
	mux.Handle("/accounts/{id}", gate.SerialMiddleware(accountID, accounts))
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL + "/accounts/7"
}

func TestGoService(t *testing.T) { testService(t, startGoService(t)) }

func TestPythonServices(t *testing.T) {
	t.Parallel()
	for _, protocol := range []string{"wsgi", "asgi"} {
		t.Run(protocol, func(t *testing.T) {
			testService(t, startService(t, pythonExample(t, "Gate()."+protocol)+" "+protocol))
		})
	}
}

func TestNodeServices(t *testing.T) {
	t.Parallel()
	project := nodeproject.New(t, "express")
	for name, text := range map[string]string{"express": "app.all(", "http": "createServer("} {
		t.Run(name, func(t *testing.T) { testService(t, startService(t, nodeExample(t, project, text))) })
	}
}

func TestJavaServices(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"httpserver", "servlet"} {
		t.Run(name, func(t *testing.T) { testService(t, startService(t, javaExample(t, name))) })
	}
}

// startService runs a command that prints its address, and returns the URL of an account.
func startService(t *testing.T, command string, env ...string) string {
	cmd := shell{t, t.TempDir(), env}.command(0, "exec "+command)
	cmd.Stderr = t.Output()
	stdout, err := cmd.StdoutPipe()
	check.OK(t, err)
	check.OK(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	var address string
	_, err = fmt.Fscanln(stdout, &address)
	check.OK(t, err)
	return "http://" + address + "/accounts/7"
}

// get sends a request with the given header values, and returns "status N" or "OK".
func get(t *testing.T, url string, floor, token any) string {
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	check.OK(t, err)
	request.Header.Set(guard.FloorHeader, fmt.Sprint(floor))
	request.Header.Set(guard.TokenHeader, fmt.Sprint(token))
	if _, err := fetch(request); err != nil {
		return err.Error()
	}
	return "OK"
}

func testService(t *testing.T, url string) {
	call := func(method, token string, body []byte) ([]byte, error) {
		request, err := http.NewRequestWithContext(t.Context(), method, url, bytes.NewReader(body))
		if err != nil {
			return nil, err
		}
		request.Header.Set(guard.TokenHeader, token)
		return fetch(request)
	}
	stale := guard.ErrStale.Error()
	for _, step := range []struct{ floor, token, want string }{
		{"", "", "status 428"},
		{"", "-1", "status 400"},
		{"", "+1", "status 400"},
		{"", "1e3", "status 400"},
		{"", "1_0", "status 400"},
		{"", "²", "status 400"},
		{"", "18446744073709551616", "status 400"},
		{"x", "5", "status 400"},
		{"6", "5", "status 400"},
		{"5", "7", "OK"}, // readers with the same floor do not exclude each other
		{"5", "006", "OK"},
		{"4", "4", stale},
		{"0", "8", "OK"}, // a floor of 0 stands for the token
		{"5", "7", stale},
		{"1", "8", "OK"}, // the floor never decreases
		{"5", "7", stale},
	} {
		if got := get(t, url, step.floor, step.token); got != step.want {
			t.Errorf("floor %q, token %q: got %s, want %s", step.floor, step.token, got, step.want)
		}
	}
	testHolders(t, func(token uint64, change func([]byte) []byte) error {
		text := strconv.FormatUint(token, 10)
		data, err := call(http.MethodGet, text, nil)
		if err == nil {
			_, err = call(http.MethodPut, text, change(data))
		}
		return err
	})
	// A float64 cannot distinguish these tokens.
	if first, second := get(t, url, "", 1<<60+1), get(t, url, "", 1<<60); first != "OK" || second != stale {
		t.Errorf("tokens above 2^53: got %s and %s, want OK and %s", first, second, stale)
	}
}

func fetch(request *http.Request) ([]byte, error) {
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	switch response.StatusCode {
	case http.StatusOK:
		return io.ReadAll(response.Body)
	case http.StatusPreconditionFailed:
		return nil, guard.ErrStale
	}
	return nil, fmt.Errorf("status %d", response.StatusCode)
}

func TestDelayedRequestIsRejected(t *testing.T) {
	t.Parallel()
	ctx, url := t.Context(), startGoService(t)
	c, env := startCluster(t)
	send := func(r *http.Request) error {
		_, err := fetch(r)
		return err
	}
	var sent []*http.Request
	for range 2 {
		request, err := http.NewRequest(http.MethodPut, url, nil)
		check.OK(t, err)
		err = c.WithLock(ctx, "accounts/7", func(ctx context.Context, l *client.Lock) error {
			guard.SetHeader(request.Header, l.Floor(), l.Token())
			return send(request.WithContext(ctx))
		})
		check.OK(t, err)
		sent = append(sent, request)
	}
	wantStale(t, "delayed request from the first holder", send(sent[0]))

	for _, command := range []string{
		pythonExample(t, "guard.headers"), nodeExample(t, nodeproject.New(t), "headers: headers"),
		javaExample(t, "holder"),
	} {
		before, err := c.Lock(ctx, "accounts/7")
		check.OK(t, err)
		check.OK(t, before.Unlock(ctx))
		_, err = check.Output(shell{t, t.TempDir(), []string{env, "URL=" + url}}.command(0, command))
		check.OK(t, err)
		if got := get(t, url, "", before.Token()); got != guard.ErrStale.Error() {
			t.Errorf("delayed request after %s: got %s, want a stale token", command, got)
		}
	}
}

// startCluster returns a client of a new node, and the variable that selects the node.
func startCluster(t *testing.T) (*client.Client, string) {
	cluster := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.Memory, c.DataDir = true, "" })
	c, err := client.New(client.Config{Endpoints: cluster.Endpoints()})
	check.OK(t, err)
	t.Cleanup(func() { check.OK(t, c.Close(context.WithoutCancel(t.Context()))) })
	return c, "LOCKD_ENDPOINTS=" + cluster.Endpoints()[0]
}

func TestSemaphoreServices(t *testing.T) {
	t.Parallel()
	c, env := startCluster(t)
	for _, command := range []string{
		pythonExample(t, "guard.Holders") + " wsgi",
		nodeExample(t, nodeproject.New(t, "express"), "app.use(new Holders"),
		javaExample(t, "semaphore"),
	} {
		url := startService(t, command, env)
		acquire := func() *client.Lock {
			l, err := c.Lock(t.Context(), "licenses", client.Slots(2))
			check.OK(t, err)
			if got := get(t, url, l.Floor(), l.Token()); got != "OK" {
				t.Errorf("%s: new holder: got %s, want OK", command, got)
			}
			return l
		}
		oldest, replaced := acquire(), acquire()
		check.OK(t, replaced.Unlock(t.Context()))
		newest := acquire()
		stale := guard.ErrStale.Error()
		for token, want := range map[uint64]string{oldest.Token(): "OK", replaced.Token(): stale, 1 << 63: stale} {
			if got := get(t, url, "", token); got != want {
				t.Errorf("%s: token %d: got %s, want %s", command, token, got, want)
			}
		}
		check.OK(t, errors.Join(oldest.Unlock(t.Context()), newest.Unlock(t.Context())))
	}
}
