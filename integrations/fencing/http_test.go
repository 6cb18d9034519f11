//go:build linux

package fencing_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/guard"
	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

func TestMain(m *testing.M) {
	// Closing an httptest.Server also closes the default transport's idle connections, which can
	// fail a request in a parallel test.
	http.DefaultClient.Transport = new(http.Transport)
	m.Run()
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

func TestPythonService(t *testing.T) {
	t.Parallel()
	_, err := check.Output(exec.CommandContext(t.Context(), "python3", "-c", "import wsgiref.types"))
	skipOnError(t, err)
	dir := t.TempDir()
	check.OK(t, os.WriteFile(filepath.Join(dir, "example.py"), []byte(example(t, "def fenced")), 0o600))
	cmd := exec.CommandContext(t.Context(), "python3", "testdata/serve.py")
	cmd.Env, cmd.Stderr = append(os.Environ(), "PYTHONPATH="+dir), t.Output()
	stdout, err := cmd.StdoutPipe()
	check.OK(t, err)
	check.OK(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	var url string
	_, err = fmt.Fscanln(stdout, &url)
	check.OK(t, err)
	testService(t, url)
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
	for token, want := range map[string]string{
		"":                     "status 428",
		"-1":                   "status 400",
		"²":                    "status 400",
		"99999999999999999999": "status 400",
	} {
		if _, err := call(http.MethodGet, token, nil); fmt.Sprint(err) != want {
			t.Errorf("token %q: got %v, want %s", token, err, want)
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
	cluster := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.Memory, c.DataDir = true, "" })
	c, err := client.New(client.Config{Endpoints: cluster.Endpoints()})
	check.OK(t, err)
	defer func() { check.OK(t, c.Close(ctx)) }()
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
}
