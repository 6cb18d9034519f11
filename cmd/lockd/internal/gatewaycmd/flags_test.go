package gatewaycmd

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

func TestParseListenAddress(t *testing.T) {
	for text, want := range map[string]string{
		"7000": "127.0.0.1:7000", ":7000": "127.0.0.1:7000", " 0 ": "127.0.0.1:0", "0.0.0.0": "0.0.0.0:7379",
		"[::1]:7000": "[::1]:7000", "::": "[::]:7379", "localhost": "localhost:7379", "redis://:7000": "127.0.0.1:7000",
		"rediss://host:7000": "host:7000 TLS", "https://host": "host:7379 TLS", "": "", "off": "", "False": "",
		"true": "error", "70000": "error", "--listen-http": "error", "a b": "error", "unix:///run/socket": "error",
	} {
		got, isTLS, err := cmdline.ParseListenAddress(text, defaultRedisPort)
		switch {
		case err != nil:
			got = "error"
		case isTLS:
			got += " TLS"
		}
		if got != want {
			t.Errorf("ParseListenAddress(%q) = %q (error %v), want %q", text, got, err, want)
		}
	}
}

func TestGatewayRejectsInvalidFlags(t *testing.T) {
	// With a canceled context, a gateway that accepts its flags exits without using the cluster.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for args, want := range map[string]string{
		"":                                          "use --listen-redis 7379, --listen-kubernetes 7443 or both",
		"--listen-http 0 --listen-redis off":        "no protocol to serve",
		"--listen-redis 70000":                      "--listen-redis: invalid address",
		"--listen-redis --listen-kubernetes":        "--listen-redis: invalid address",
		"--listen-redis rediss://:0":                "requires TLS",
		"--listen-redis 0 --listen-http https://:0": "does not support TLS",
		"--listen-redis 0 --tls-cert a.pem":         "must be used together",
		"--listen-redis 0 --tls-client-ca a.pem":    "requires --tls-cert",
		"--listen-redis 0 --tls-cert a --tls-key b": "no such file",
		"--listen-redis 0 --log-level loud":         `invalid level "loud"`,
		"--listen-redis 0 --log-format xml":         `invalid format "xml"`,
		"--listen-redis 0 --max-connections -1":     "must not be negative",
		"--listen-redis 0 --drain-timeout -1s":      "must not be negative",
		"--listen-redis 0 -e 192.0.2.1":             "192.0.2.1:7400 in plaintext; set --cacert",
		"kubconfig":                                 "kubeconfig",
		"kubeconfig --token-file a":                 "requires an https URL",
		"kubeconfig --server a --token-file a":      "requires an https URL",
		"kubeconfig --credential-file a":            "use --token-file",
		"kubeconfig --listen-kubernetes 0":          "use --server",
		"kubeconfig --server ftp://host":            "invalid server URL",
	} {
		var stdout, stderr bytes.Buffer
		code := command.NewProgram(commands, nil, &stdout, &stderr).Run(ctx, strings.Fields("gateway "+args))
		if code != exit.Usage || stdout.Len() > 0 || !strings.Contains(stderr.String(), want) {
			t.Errorf("gateway %s: got exit code %d, output %q, stderr %q; want %d and an error about %q",
				args, code, &stdout, &stderr, exit.Usage, want)
		}
	}
}

func TestGatewayRejectsMisspelledSecurityVariable(t *testing.T) {
	t.Setenv("LOCKD_REQUIRE_CREDENTIALS", "true")
	_, stderr, code := clitest.RunInProcess(t, commands, "gateway")
	if code != exit.Usage || !strings.Contains(stderr, "did you mean LOCKD_REQUIRE_CREDENTIAL?") ||
		strings.Contains(stderr, "warning") {
		t.Errorf("got exit code %d, stderr %q; want an error about the variable", code, stderr)
	}
}

func TestKubeconfig(t *testing.T) {
	t.Chdir(filepath.Dir(clitest.WriteFile(t, "credential", "top-secret")))
	tokenFile, err := filepath.Abs("credential")
	if err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"":                                 `server: "http://127.0.0.1:7443"`,
		"--listen-kubernetes 0.0.0.0:8443": `server: "http://127.0.0.1:8443"`,
		"--tls-cert gateway.pem":           `server: "https://127.0.0.1:7443"`,
		"--server locks":                   `server: "http://locks:7443"`,
		"--server locks:443 --tls-server-name gateway":   `server: "https://locks:443"`,
		"--server https://locks --token-file credential": "tokenFile: " + strconv.Quote(tokenFile),
		"-n shop": `namespace: "shop"`,
	} {
		stdout, stderr, code := clitest.RunInProcess(t, commands, strings.Fields("gateway kubeconfig "+args)...)
		if code != 0 || stderr != "" || !strings.Contains(stdout, want) || strings.Contains(stdout, "top-secret") {
			t.Errorf("kubeconfig %s: got exit code %d, stderr %q; want 0 and %s in:\n%s",
				args, code, stderr, want, stdout)
		}
	}
}

func TestReadinessMonitorReportsChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		var got []string
		m := readinessMonitor{
			log: slog.New(slog.DiscardHandler),
			check: func(context.Context) error {
				switch elapsed := time.Since(start); {
				case elapsed < 70*time.Second: // the text changes, but the cause does not
					return errors.Join(client.ErrUnavailable, errors.New(elapsed.String()))
				case elapsed < 80*time.Second:
					return client.ErrVersion
				}
				return nil
			},
			notify: func(state string) {
				state, _, _ = strings.Cut(state, ":")
				got = append(got, time.Since(start).Truncate(readyInterval).String()+" "+state)
			},
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		m.run(ctx)
		want := []string{"0s STATUS=not ready", "1m0s STATUS=not ready", "1m10s STATUS=not ready", "1m20s STATUS=ready"}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("notifications (-want +got):\n%s", diff)
		}
	})
}

func TestDrainingGatewayIsAliveButNotReady(t *testing.T) {
	draining := make(chan struct{})
	handler := probeHandler(func(context.Context) error { return nil }, draining, http.NotFoundHandler())
	status := func(path string) int {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
		return w.Code
	}
	before := status("/ready")
	close(draining)
	got := []int{before, status("/ready"), status("/health")}
	if diff := cmp.Diff([]int{http.StatusOK, http.StatusServiceUnavailable, http.StatusOK}, got); diff != "" {
		t.Errorf("status of /ready, and of /ready and /health while draining (-want +got):\n%s", diff)
	}
}
