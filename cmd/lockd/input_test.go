//go:build unix

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

func TestInputIsNotIgnored(t *testing.T) {
	endpoint := startServer(t)
	config := writeFile(t, "lockd.yaml", "data_dir: "+t.TempDir())
	const serve = "serve --check-config "
	for _, test := range []struct {
		env, args string
		code      int
		stderr    string // empty if there must be no output
	}{
		// The rows without -e have invalid arguments, so that they never dial the default address.
		{"LOCKD_ENDPOINT=NODE", "show", exit.Usage, "LOCKD_ENDPOINT; did you mean LOCKD_ENDPOINTS?"},
		{"LOCKD_HOST=NODE", "ls a b", exit.Usage, "LOCKD_HOST; did you mean LOCKD_ENDPOINTS?"},
		{"lockd_endpoints=NODE", "show", exit.Usage, "lockd_endpoints; did you mean LOCKD_ENDPOINTS?"},
		{"LOCKD_URL=http://localhost:7403", "show", exit.Usage, "missing NAME"},
		{"LOCKD_ADDR=NODE", "-e NODE lock a -c true", 0, "warning: unknown environment variable LOCKD_ADDR"},
		{"LOCKD_CA_FILE=ca.pem", "-e NODE ls", exit.Usage, "did you mean LOCKD_CACERT?"},
		{"LOCKD_TTL=5", "-e NODE lock a -c true", exit.Usage, "LOCKD_TTL; use the flag --ttl"},
		{"LOCKD_TTL=5", "-e NODE lock a -c true --ttl 5", 0, "warning: unknown environment variable LOCKD_TTL"},
		{"LOCKD_SHARED=no", "-e NODE lock a -c true", 0, "warning: unknown environment variable LOCKD_SHARED"},
		{"LOCKD_PREFIX=a", "-e NODE history a", 0, "warning: unknown environment variable LOCKD_PREFIX"},
		{"LOCKD_BIN=x", "-e NODE lock a -c true", 0, ""},
		{"LOCKD_BIN=x", "-v version", 0, "warning: unknown environment variable LOCKD_BIN\n"},
		{"LOCKD_TIMEOUT=soon", "-e NODE ls", exit.Usage, `invalid duration "soon" for LOCKD_TIMEOUT`},
		{"LOCKD_TIMEOUT=1min LOCKD_TLS=no LOCKD_OUTPUT=JSON", "-e NODE lock a -c true", 0, ""},
		{"LOCKD_DATADIR=x", serve, exit.Usage, "did you mean LOCKD_DATA_DIR?"},
		{"LOCKD_DATADIR=x", serve + "--config " + config, 0, "warning: unknown environment variable LOCKD_DATADIR"},
		{"LOCKD_LOGLEVEL=debug", serve, 0, "did you mean LOCKD_LOG_LEVEL?"},
		{"LOCKD_TLS=1", serve, 0, "this node does not use TLS"},
		{
			"LOCKD_PORT=tcp://127.0.0.2:7400 LOCKD_SERVICE_HOST=127.0.0.2 LOCKD_SERVICE_PORT_HTTP=7403 " +
				"LOCKD_PORT_7400_TCP_ADDR=127.0.0.2 LOCKD_HTTP_PORT=tcp://127.0.0.2:7403 " +
				"LOCKD_TOKEN=1 LOCKD_EVENT_PID=1",
			serve, 0, "",
		},

		{"", "-e lockd://NODE/, lock a -c true", 0, ""},
		{"LOCKD_ENDPOINTS=a;b LOCKD_LISTEN_HTTP=off", "health", exit.Failure, "warning: LOCKD_ENDPOINTS: invalid"},
		{"", "-e= show", exit.Usage, "--endpoints contains no address"},
		{"", "-e https://NODE --tls=no ls", exit.Usage, "requires TLS, but --tls is false"},
		{"", "-e https://NODE --timeout 100ms ls", exit.Unavailable, "TLS"},
		{"", "-e NODE --key k.pem ls", exit.Usage, "--key requires --cert"},
		{"LOCKD_SERVER_NAME=n1", "-e NODE ls", 0, "warning: LOCKD_SERVER_NAME has no effect without --tls"},
		{"", "-e NODE --cacert= ls", 0, "warning: --cacert is empty"},
		{"", "-e NODE --credential-file " + os.DevNull + " ls", 0, "is empty, so no credential is sent"},
		{"", "-e NODE -o json ls -o table", 0, "warning: --output was given more than once"},
		{"", "-e NODE -q lock a -c true --ttl 5 --ttl 6", 0, ""},
		{"", "-e NODE ls --stale false", 0, "to set the flag, use --stale=false"},
		{"", "-e NODE why a --shared --slots 2", exit.Usage, "mutually exclusive"},
		{"", serve + "--cert n1.pem", exit.Usage, "to configure this node, use --tls-cert"},
		{"", serve + "-e NODE", exit.Usage, "to configure this node, use --listen-client or"},
		{"", serve + "-e NODE --listen-client NODE", 0, "warning: --endpoints has no effect on this command"},
		{"", "keyring generate -o json", 0, "warning: --output has no effect on this command"},
	} {
		t.Run(test.env+" "+test.args, func(t *testing.T) {
			expand := func(text string) []string { return strings.Fields(strings.ReplaceAll(text, "NODE", endpoint)) }
			p := newProcess(t, "", expand(test.args)...)
			p.Env = append([]string{envRunMain + "=1"}, expand(test.env)...)
			code, stderr := p.start().exitCode(), p.stderr.String()
			if code != test.code || !strings.Contains(stderr, test.stderr) || test.stderr == "" && stderr != "" {
				t.Errorf("got exit code %d, stderr %q; want %d and %q", code, stderr, test.code, test.stderr)
			}
		})
	}
}

func TestParseEndpoints(t *testing.T) {
	got, isTLS, err := parseEndpoints([]string{"n1 N2:1", " https://n3/\r", ""})
	if diff := cmp.Diff([]string{"n1:7400", "N2:1", "n3:7400"}, got); diff != "" || !isTLS || err != nil {
		t.Errorf("got TLS %t, error %v; endpoints (-want +got):\n%s", isTLS, err, diff)
	}
}

func TestClientCertificateWithByteOrderMark(t *testing.T) {
	dir := t.TempDir()
	for _, command := range []string{"tls ca --days 52w", "tls client app --days 30d", "tls node n1=a, --host b,"} {
		if _, stderr, code := runInProcess(t, append(strings.Fields(command), "--dir", dir)...); code != 0 {
			t.Fatalf("%s: got exit code %d, stderr: %s", command, code, stderr)
		}
	}
	var both string
	for _, name := range []string{"app.pem", "app.key"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		both += "\ufeff" + string(text)
	}
	file := writeFile(t, "both.pem", both)
	if _, err := loadKeyPair(file, file); err != nil {
		t.Error(err)
	}
}
