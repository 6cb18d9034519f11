//go:build unix

package e2etest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// An inputTest is a command line and its expected result.
type inputTest struct {
	env, args string // separated by spaces
	code      int
	stderr    string // empty if there must be no output
}

// runInputTests runs each test in a process, after replacing the placeholders in it.
func runInputTests(t *testing.T, placeholders *strings.Replacer, tests []inputTest) {
	t.Helper()
	for _, test := range tests {
		t.Run(test.env+" "+test.args, func(t *testing.T) {
			p := clitest.NewProcess(t, "", strings.Fields(placeholders.Replace(test.args))...)
			p.Env = append([]string{clitest.EnvRunMain + "=1"}, strings.Fields(placeholders.Replace(test.env))...)
			code, stderr := p.Start().ExitCode(), p.ErrBuf.String()
			if code != test.code || !strings.Contains(stderr, test.stderr) || test.stderr == "" && stderr != "" {
				t.Errorf("got exit code %d, stderr %q; want %d and %q", code, stderr, test.code, test.stderr)
			}
		})
	}
}

func TestInputIsNotIgnored(t *testing.T) {
	tier.System(t)
	t.Parallel()
	placeholders := strings.NewReplacer("NODE", clitest.StartServer(t), "KEYFILE", clitest.WriteFile(t, "k.pem", ""))
	runInputTests(t, placeholders, []inputTest{
		// The rows without an address have invalid arguments, so that they never dial the
		// default.
		{"LOCKD_ENDPOINT=NODE", "show", exit.Usage, "LOCKD_ENDPOINT; did you mean LOCKD_ENDPOINTS?"},
		{"LOCKD_ADDR=NODE", "show", exit.Usage, "lockd: unknown environment variable LOCKD_ADDR"}, // not a warning
		{"LOCKD_HOST=NODE", "ls a b", exit.Usage, "LOCKD_HOST; did you mean LOCKD_ENDPOINTS?"},
		{"lockd_endpoints=NODE", "show", exit.Usage, "lockd_endpoints; did you mean LOCKD_ENDPOINTS?"},
		{"LOCKD_URL=http://localhost:7403", "show", exit.Usage, "missing NAME"},
		{"LOCKD_ADDR=127.0.0.9:1 LOCKD_ENDPOINTS=NODE", "-v ls", 0, "warning: unknown environment variable LOCKD_ADDR"},
		{"LOCKD_CA_FILE=ca.pem", "-e NODE ls", exit.Usage, "did you mean LOCKD_CACERT?"},
		{"LOCKD_TIME_OUT=1m", "-e NODE ls", exit.Usage, "did you mean LOCKD_TIMEOUT?"},
		{"LOCKD_TTL=2h", "-e NODE lock a -c true", exit.Usage, "LOCKD_TTL; use the flag --ttl"},
		{"LOCKD_WAIT=10", "-e NODE lease acquire b", exit.Usage, "LOCKD_WAIT; use the flag --wait"},
		{"LOCKD_SHARED=1 LOCKD_SLOTS=2", "-e NODE lock a -c true", exit.Usage, "LOCKD_SLOTS"},
		{"LOCKD_AT_MOST=1s", "-e NODE lock a -c true", exit.Usage, "LOCKD_AT_MOST; use the flag --at-most"},
		{"LOCKD_TAKE=2", "-e NODE lock a --slots 2 -c true", exit.Usage, "LOCKD_TAKE; use the flag --take"},
		{"LOCKD_CREDENTIAL=x", "-e NODE ls", exit.Usage, "did you mean LOCKD_CREDENTIAL_FILE?"},
		{"LOCKD_KEY_FILE=x", "-e NODE ls", exit.Usage, "did you mean LOCKD_KEY?"},
		{"LOCKD_SSL=1 LOCKD_SESSION=1", "-v -e NODE lock a -c true", 0, "did you mean LOCKD_TLS?"},
		{"LOCKD_IDENTITY=a\x01", "-e NODE lock a -c true", exit.Usage, "invalid LOCKD_IDENTITY"},
		{"LOCKD_IDENTITY=a\x01", "-e NODE ls", exit.Usage, "invalid LOCKD_IDENTITY"},
		{"LOCKD_IDENTITY=a\x01", "-e NODE lock a --identity b -c true", 0, ""},
		{"LOCKD_TOKENFLOOR=9", "snapshot restore missing --data-dir missing", exit.Usage, "LOCKD_TOKENFLOOR"},
		{"LOCKD_PREFIX=a", "-v -e NODE history a", 0, "warning: unknown environment variable LOCKD_PREFIX"},
		{"LOCKD_BIN=x", "-v version", 0, "warning: unknown environment variable LOCKD_BIN\n"},
		{"LOCKD_TIMEOUT=soon", "-e NODE ls", exit.Usage, `invalid duration "soon" for LOCKD_TIMEOUT`},
		{"LOCKD_TIMEOUT=1min LOCKD_TLS=no LOCKD_OUTPUT=JSON", "-e NODE lock a -c true", 0, ""},

		{"", "-e lockd://NODE/, lock a -c true", 0, ""},
		{"LOCKD_ENDPOINTS=a;b LOCKD_LISTEN_HTTP=off", "health", exit.Failure, "listen_http"},
		{"", "-e= show", exit.Usage, "lockd: --endpoints contains no address"},
		{"LOCKD_ENDPOINTS=,", "show", exit.Usage, "lockd: LOCKD_ENDPOINTS contains no address"},
		{"", "-e NODE,a;b ls", exit.Usage, `lockd: --endpoints: "a;b" contains a semicolon`},
		{"", "-e NODE,me@NODE ls", exit.Usage, "without a user name or password"},
		{"", "-e NODE,ssl://NODE ls", exit.Usage, "without ssl://"},
		{"", "-e https://NODE --tls=no ls", exit.Usage, "requires TLS, but --tls is false"},
		{"", "-e https://NODE --timeout 100ms ls", exit.Unavailable, "TLS"},
		{"LOCKD_KEY=KEYFILE", "-e NODE ls", exit.Usage, "LOCKD_KEY has no effect without --cert"},
		{"LOCKD_SERVER_NAME=n1", "-v -e NODE ls", 0, "warning: LOCKD_SERVER_NAME has no effect without --tls"},
		{"", "-v -e NODE --cacert= ls", 0, "warning: --cacert is empty"},
		{"", "-e NODE --credential-file " + os.DevNull + " ls", exit.Failure, "is empty"},
		{"", "-v -e NODE -o json ls -o table", 0, "warning: --output was given more than once"},
		{"", "-e NODE ls --stale false", exit.Usage, "to set the flag, use --stale=false"},
		{"", "-e NODE lock true --try -c true", 0, ""},
		{"", "-e NODE --key k.pem ls", exit.Usage, "--key has no effect without --cert"},
		{"", "-e NODE --server-name n1 ls", exit.Usage, "--server-name has no effect without --tls"},
		{"", "-e NODE why a --shared --slots 2", exit.Usage, "--shared and --slots are mutually exclusive"},
		{"", "-e NODE why a --slots -1", exit.Usage, "invalid --slots -1"},
		{"", "-e NODE lock a --take -1 -c true", exit.Usage, "invalid --take -1"},
		{"", "-e NODE lock a --slots 2 --take 0 -c true", exit.Usage, "invalid --take 0"},
		{"", "-e NODE watch a --", exit.Usage, "missing command after --"},
		{"", "-e NODE watch a --current --after 1", exit.Usage, "--current and --after are mutually exclusive"},
		{"", "-e NODE ls --host fd00::1:7400", 0, ""},
		{"", "keyring generate -o json", exit.Usage, "--output has no effect on this command"},
		{"", "-e NODE snapshot inspect a", exit.Usage, "--endpoints has no effect on this command"},
		{"", "gateway --log-level warn kubeconfig", exit.Usage, "--log-level has no effect on this command"},
	})
}

// TestHarmlessInputIsQuiet checks that correct scripts write nothing to standard error, because
// cron emails any output.
func TestHarmlessInputIsQuiet(t *testing.T) {
	tier.System(t)
	t.Parallel()
	runInputTests(t, strings.NewReplacer("NODE", clitest.StartServer(t)), []inputTest{
		{"LOCKD_BIN=x LOCKD_VERBOSE=0 LOCKD_COMMAND=true", "-e NODE lock a -c true", 0, ""},
		{"LOCKD_ADDR=NODE LOCKD_TTL=5", "-e NODE lock a -c true --ttl 5", 0, ""},
		{"LOCKD_ENDPOINT=NODE LOCKD_HOST=127.0.0.1 LOCKD_ENDPOINTS=NODE", "lock a -c true", 0, ""},
		{"LOCKD_WAIT=5 LOCKD_SHARED=no", "-e NODE lock a -c true --try", 0, ""},
		{"LOCKD_KEY=jobs/a LOCKD_SERVER_NAME=n1", "-e NODE lock jobs/a -c true", 0, ""},
		{"", "-e NODE --cacert= --cert= --key= --server-name n1 lock a -c true", 0, ""},
		{"", "-e NODE lock a -c true --ttl 5 --ttl 6", 0, ""},
		{"LOCKD_ENDPOINTS=NODE LOCKD_TIMEOUT=5s", "version", 0, ""},
		{"LOCKD_URL=http://127.0.0.2:1 LOCKD_ENDPOINTS=NODE", "lock a -c true", 0, ""},
		{"LOCKD_BINARY=x", "-v version", 0, ""},
		{"LOCKD_BINARY=x", "serve --dev --check-config", 0, ""},
	})
}

// TestCheckConfigRejectsUnusedInput uses a new node and one that has data.
func TestCheckConfigRejectsUnusedInput(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const block = "-----BEGIN CERTIFICATE-----\nAAAA"
	dir := t.TempDir()
	for _, command := range []string{"tls ca", "tls node n1"} {
		if _, stderr, code := runInProcess(t, append(strings.Fields(command), "--dir", dir)...); code != 0 {
			t.Fatalf("%s: got exit code %d, stderr: %s", command, code, stderr)
		}
	}
	ca, err := os.ReadFile(filepath.Join(dir, "ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	placeholders := strings.NewReplacer(
		"NEW", "serve --check-config --data-dir "+t.TempDir(),
		"OLD", "serve --check-config --data-dir "+dir,
		"WITH_TLS", "--tls-cert "+filepath.Join(dir, "n1.pem")+" --tls-key "+filepath.Join(dir, "n1.key"),
		"BUNDLE", clitest.WriteFile(t, "bundle.pem", string(ca)+block),
		"ZONE_FILE", clitest.WriteFile(t, "zone.yaml", "name: n1\n---\n---\nzone: a"),
		"RULES", clitest.WriteFile(t, "rules.yaml", "anonymous: {at_most: {requests_per_second: 2.5}}"),
	)
	const emptyKey = " --gossip-key-file " + os.DevNull
	runInputTests(t, placeholders, []inputTest{
		{"LOCKD_DATADIR=x", "serve --check-config", exit.Usage, "did you mean LOCKD_DATA_DIR?"},
		{"LOCKD_DATADIR=x LOCKD_DATA_DIR=y", "serve --check-config", exit.Usage, "did you mean LOCKD_DATA_DIR?"},
		{"LOCKD_DATADIR=x LOCKD_DATA_DIR=x", "serve --check-config", 0, "warning: unknown environment variable"},
		{"LOCKD_DATADIR=x", "NEW", 0, "warning: unknown environment variable LOCKD_DATADIR"},
		{"LOCKD_BIN=x LOCKD_URL=x", "NEW", 0, "warning: unknown environment variable LOCKD_BIN"},
		{"LOCKD_CONF=x", "NEW", exit.Usage, "did you mean LOCKD_CONFIG?"},
		{"LOCKD_CONF=x", "OLD", exit.Usage, "to keep its settings and its data in " + dir},
		{"LOCKD_NODE_NAME=x", "NEW", exit.Usage, "did you mean LOCKD_NAME?"},
		{"LOCKD_MINFREE=1GiB", "OLD", exit.Usage, "did you mean LOCKD_MIN_FREE?"},
		{"LOCKD_TLS_CERT_FILE=x", "OLD", exit.Usage, "did you mean LOCKD_TLS_CERT?"},
		{"LOCKD_ACCESSFILE=x", "OLD", exit.Usage, "did you mean LOCKD_ACCESS_FILE?"},
		{"LOCKD_TLS=1", "NEW", 0, "this node does not use TLS"},
		{
			"LOCKD_PORT=tcp://127.0.0.2:7400 LOCKD_SERVICE_HOST=127.0.0.2 LOCKD_SERVICE_PORT_HTTP=7403 " +
				"LOCKD_PORT_7400_TCP_ADDR=127.0.0.2 LOCKD_HTTP_PORT=tcp://127.0.0.2:7403 " +
				"LOCKD_TOKEN=1 LOCKD_EVENT_PID=1",
			"NEW", 0, "",
		},

		{"", "OLD --cert n1.pem", exit.Usage, "to configure this node, use --tls-cert"},
		{"", "OLD WITH_TLS --credential-file x", exit.Usage, "--credential-file has no effect"},
		{"", "OLD -e 127.0.0.2:1", exit.Usage, "to configure this node, use --listen-client or"},

		{"", "NEW --max-connections -1", exit.Usage, "max_connections must not be negative"},
		{"", "NEW --hello-timeout -1s", exit.Usage, "hello_timeout must not be negative"},
		{"", "NEW --advertise-client a?b:1", exit.Usage, `advertise_client: invalid address "a?b:1"`},
		{"", "NEW --listen-gossip off --advertise-gossip off", 0, ""},
		{"", "OLD --join 127.0.0.2" + emptyKey, exit.Usage, "is empty; create a key"},
		{"", "NEW --config ZONE_FILE", exit.Usage, "zone.yaml:4: unexpected second YAML document"},
		{"", "NEW --access-file RULES", exit.Usage, `line 1: invalid value "2.5" for quota requests_per_second`},
		{"", "NEW WITH_TLS --tls-client-ca BUNDLE", exit.Usage, "incomplete or corrupt PEM block"},
		{"", "-e 127.0.0.2:1 --cacert BUNDLE ls", exit.Failure, "incomplete or corrupt PEM block"},
	})
}
