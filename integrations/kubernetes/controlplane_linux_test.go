package kubernetes_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/netlab"
)

const (
	apiServer   = "https://127.0.0.1:6443" // in the control plane's network namespace
	apiToken    = "admin-token"
	waitTimeout = 5 * time.Minute
)

// controlPlane is a Kubernetes control plane without nodes. It and its clients run in a network
// namespace that has no route to any other cluster.
type controlPlane struct {
	lab    *netlab.Lab
	dir    string
	client *http.Client
}

func startControlPlane(t *testing.T) *controlPlane {
	cp := &controlPlane{lab: netlab.New(t, 1, 1), dir: t.TempDir()}
	check.Run(t, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
		"-subj", "/CN=kubernetes", "-addext", "subjectAltName=IP:127.0.0.1,DNS:"+apiHost,
		"-keyout", cp.dir+"/tls.key", "-out", cp.dir+"/tls.crt")
	check.OK(t, os.WriteFile(cp.dir+"/tokens", []byte(apiToken+",admin,admin,system:masters\n"), 0o600))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(check.Read(t, cp.dir+"/tls.crt")))
	dial := cp.lab.Dial(0)
	cp.client = &http.Client{Transport: &http.Transport{
		DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
		TLSClientConfig:   &tls.Config{RootCAs: roots},
		ForceAttemptHTTP2: true,
	}}
	t.Cleanup(cp.client.CloseIdleConnections)

	cp.start(t, "etcd", "--data-dir=etcd --unsafe-no-fsync --listen-peer-urls=http://127.0.0.1:2380",
		"--listen-client-urls=http://127.0.0.1:2379 --advertise-client-urls=http://127.0.0.1:2379")
	cp.start(t, "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1",
		"--advertise-address="+cp.lab.Addr(0).String(), "--endpoint-reconciler-type=none",
		"--tls-cert-file=tls.crt --tls-private-key-file=tls.key --token-auth-file=tokens --authorization-mode=RBAC",
		"--service-account-key-file=tls.crt --service-account-signing-key-file=tls.key",
		"--service-account-issuer="+apiServer, "--service-cluster-ip-range=10.96.0.0/24",
		"--enable-admission-plugins=PodNodeSelector") // confines each scenario to its own nodes
	waitFor(t, func() error { return cp.call(t.Context(), http.MethodGet, "/readyz", nil, nil) })
	common := "--secure-port=0 --leader-elect=false --kubeconfig=" + cp.writeKubeconfig(t, cp.dir, "default")
	// The simulated kubelet reports a dead machine explicitly and sends no heartbeats.
	cp.start(t, "kube-controller-manager", common, "--node-monitor-grace-period=24h --flex-volume-plugin-dir=flex",
		"--root-ca-file=tls.crt")
	cp.start(t, "kube-scheduler", common)
	check.OK(t, cp.create(t.Context(), "/apis/storage.k8s.io/v1/storageclasses", `{
		"metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
		"provisioner": "kubernetes.io/no-provisioner",
		"volumeBindingMode": "WaitForFirstConsumer",
		"allowVolumeExpansion": true}`))
	return cp
}

// start runs a component until the test ends. Each element of flags can hold several flags.
func (cp *controlPlane) start(t *testing.T, program string, flags ...string) {
	cmd := check.Command(t, program, strings.Fields(strings.Join(flags, " "))...)
	cmd.Dir, cmd.Env = cp.dir, isolatedEnv(cp.dir)
	cmd.Stderr = logFile(t, program, 5)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check.OK(t, cp.lab.RunIn(0, cmd.Start))
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := cmd.Wait(); t.Context().Err() == nil { // the end of the test kills the process
			t.Errorf("%s exited: %v", program, err)
		}
	})
	t.Cleanup(wg.Wait)
}

// writeKubeconfig writes the configuration that isolatedEnv(dir) selects, and returns its path.
func (cp *controlPlane) writeKubeconfig(t *testing.T, dir, namespace string) string {
	path := filepath.Join(dir, "kubeconfig")
	check.OK(t, os.WriteFile(path, fmt.Appendf(nil, `
clusters: [{name: test, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: test, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: test, namespace: %q}}]
current-context: test
`, apiServer, cp.dir+"/tls.crt", apiToken, namespace), 0o600))
	return path
}

// output is like check.Output, but runs cmd where it can reach the API server.
func (cp *controlPlane) output(cmd *exec.Cmd) (out string, err error) {
	err = cp.lab.RunIn(0, func() (err error) {
		out, err = check.Output(cmd)
		return err
	})
	return out, err
}

// request sends a request to the API server and returns the body of a successful response.
func (cp *controlPlane) request(ctx context.Context, method, path string, body []byte) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, method, apiServer+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+apiToken)
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/strategic-merge-patch+json")
	}
	response, err := cp.client.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		defer func() { _ = response.Body.Close() }()
		text, _ := io.ReadAll(response.Body) // the status is sufficient
		return nil, &apiError{response.StatusCode, fmt.Sprintf("%s %s: %s", method, path, text)}
	}
	return response.Body, nil
}

type apiError struct {
	status  int
	message string
}

func (e *apiError) Error() string { return e.message }

func isNotFound(err error) bool {
	e, ok := errors.AsType[*apiError](err)
	return ok && e.status == http.StatusNotFound
}

// call sends a request and decodes the response into result, unless result is nil.
func (cp *controlPlane) call(ctx context.Context, method, path string, body []byte, result any) error {
	response, err := cp.request(ctx, method, path, body)
	if err != nil {
		return err
	}
	defer func() { _ = response.Close() }()
	if result == nil {
		return nil
	}
	return json.NewDecoder(response).Decode(result)
}

func (cp *controlPlane) create(ctx context.Context, path, format string, args ...any) error {
	return cp.call(ctx, http.MethodPost, path, fmt.Appendf(nil, format, args...), nil)
}

// watch calls handle for each object at path and for each change, until ctx is done.
func watch[T any](ctx context.Context, cp *controlPlane, path string, handle func(object *T, deleted bool)) error {
	// Without a version, the API server needs progress notifications, which etcd 3.4.16 lacks.
	body, err := cp.request(ctx, http.MethodGet, path+"?watch=true&resourceVersion=0", nil)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }()
	for decoder := json.NewDecoder(body); ; {
		var event struct {
			Type   string
			Object T
		}
		if err := decoder.Decode(&event); err != nil {
			return fmt.Errorf("watch %s: %w", path, err)
		}
		handle(&event.Object, event.Type == "DELETED")
	}
}

// waitFor polls until condition returns nil. It ends the test on timeout, or if it has failed.
func waitFor(t *testing.T, condition func() error) {
	t.Helper()
	deadline := time.After(waitTimeout)
	for err := condition(); err != nil; err = condition() {
		if t.Failed() {
			t.Fatalf("stopped waiting: %v", err)
		}
		select {
		case <-deadline:
			t.Fatalf("timed out after %v: %v", waitTimeout, err)
		case <-time.After(time.Second):
		}
	}
}

// logFile returns a temporary file whose last lines are logged if the test fails.
func logFile(t *testing.T, title string, maxLines int) *os.File {
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	check.OK(t, err)
	t.Cleanup(func() {
		check.OK(t, f.Close())
		if t.Failed() {
			lines := strings.Split(check.Read(t, f.Name()), "\n")
			t.Logf("%s:\n%s", title, strings.Join(lines[max(len(lines)-maxLines, 0):], "\n"))
		}
	})
	return f
}
