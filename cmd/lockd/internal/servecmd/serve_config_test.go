package servecmd

import (
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

// runCheckConfig runs "lockd serve --check-config", which prints the effective settings.
func runCheckConfig(t *testing.T, args ...string) (settings, stderr string, code int) {
	t.Helper()
	return runInProcess(t, append([]string{"serve", "--check-config"}, args...)...)
}

// TestConfigErrorsIncludeLineNumbers checks that all errors in a file are reported together, each
// with its line number.
func TestConfigErrorsIncludeLineNumbers(t *testing.T) {
	file := clitest.WriteFile(t, "lockd.yaml", `# a node
name: n1
listen_cleint: 127.0.0.1:7400
drain_timeout: soon
initial_cluster:
  - n1=127.0.0.1:7401
max_connections: many
name: n2
min_free: 10%
pprof: perhaps
heartbeat:
lock_classes: [[a]]
token_floor: -1
advertise_raft: {a: b}
`)
	_, stderr, code := runCheckConfig(t, "--config", file)
	want := strings.ReplaceAll(`lockd: FILE:3: unknown key "listen_cleint"; did you mean listen_client?
       FILE:4: drain_timeout: invalid duration "soon" (use e.g. 500ms, 10s, 24h or 7d)
       FILE:7: max_connections: invalid number "many" (use a whole number, e.g. 3, 10000 or 10k)
       FILE:8: duplicate key name (first set on line 2)
       FILE:9: min_free: invalid size "10%" (use e.g. 512MiB, 1Gi or 1.5GB)
       FILE:10: pprof: invalid boolean "perhaps" (use true or false)
       FILE:11: heartbeat: missing value; delete the line to use the default
       FILE:12: lock_classes: expected a list of strings
       FILE:13: token_floor: invalid number "-1" (out of range)
       FILE:14: advertise_raft: expected a single value
       see: lockd help serve
`, "FILE", file)
	if diff := cmp.Diff(want, stderr); diff != "" || code != exit.Usage {
		t.Errorf("got exit code %d, want 2; stderr (-want +got):\n%s", code, diff)
	}
}

func TestMalformedConfigFile(t *testing.T) {
	for text, wantText := range map[string]string{
		"name: [":                        "FILE:1: did not find expected node content",
		"- a\n- b\n":                     "FILE:1: expected a mapping of keys to values",
		"a: b\n\tc: d\n":                 "FILE:2: found a tab character",
		"name: n1\n---\ninitial_cluster": "FILE:3: unexpected second YAML document after ---",
		"# Z\xfcrich\nname: n1\n":        "FILE:1: invalid UTF-8",

		"heartbeat: 10\n":           `FILE:1: heartbeat: missing unit in duration "10" (use e.g. 10s or 10ms)`,
		"\n\nlisten_raft: 7401\n":   `FILE:3: listen_raft: invalid address "7401" (add a host`,
		"listen_http: true\n":       `FILE:1: invalid address "true" (use host:port)`,
		"listen_client: https://n1": `FILE:1: listen_client: "https://n1" requires TLS`,

		"tls:\n  cert: a\n":    `FILE:1: unknown key "tls"; keys are not nested; use tls_cert, tls_key, tls_ca,`,
		"server:\n  name: a\n": "FILE:1: unknown key \"server\"; keys are not nested\n",
		"log: debug":           `FILE:1: unknown key "log"; use log_level or log_format`,

		"listen_raft: :1\ninitial_cluster: a=b": `FILE:2: initial_cluster: invalid address "b" (use host:port)`,
		"http_public_url: ftp://a":              "FILE:1: http_public_url: invalid public URL",
		"history_retention: 7":                  `missing unit in duration "7" (use e.g. 7d or 7h)`,
		"data_dir: a\ndata-dir: b":              "FILE:2: duplicate key data-dir (first set on line 1)",
		"```yaml\nname: n1\n```\n":              "FILE:1: unexpected Markdown code fence",
		"zone: a\nname:\u00a0n1\n":              "FILE:2: unexpected no-break space",
	} {
		file := clitest.WriteFile(t, "lockd.yaml", text)
		_, stderr, code := runCheckConfig(t, "--config", file)
		wantText = strings.ReplaceAll(wantText, "FILE", file)
		if !strings.Contains(stderr, wantText) || (code == exit.Usage) != (wantText != "") {
			t.Errorf("%q: unexpected result: exit code %d, stderr: %s", text, code, stderr)
		}
	}
	_, stderr, code := runCheckConfig(t, "--config", "no/such/file.yaml")
	if code != exit.Usage || !strings.Contains(stderr, "--config: open no/such/file.yaml: no such file") {
		t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.Usage, stderr)
	}
}

// TestConfigFileVariants checks that common encodings, line endings and spellings of values are
// accepted.
func TestConfigFileVariants(t *testing.T) {
	plain := "---\nname: n1\npprof: yes\nlog_level: WARNING\nlog_format: JSON\n" +
		"min_free: 0\nheartbeat: 0s\ndrain_timeout: 20 s\n"
	utf16 := []byte{0xff, 0xfe}
	for _, b := range []byte(plain) {
		utf16 = append(utf16, b, 0)
	}
	for name, text := range map[string]string{
		"plain": plain, "byte order mark": "\ufeff" + plain, "UTF-16": string(utf16),
		"CRLF":               strings.ReplaceAll(plain, "\n", "\r\n"),
		"trailing separator": plain + "---\n", "document end marker": plain + "...\n",
	} {
		stdout, stderr, code := runCheckConfig(t, "--config", clitest.WriteFile(t, "lockd.yaml", text))
		if code != 0 {
			t.Errorf("%s: got exit code %d (want 0), stderr: %s", name, code, stderr)
		}
		for _, want := range []string{
			"name: n1 #", "pprof: true #", "log_level: warning #", "log_format: json #", "min_free: 0B #",
			"drain_timeout: 20s #", ":7: 0 selects the default",
		} {
			if !strings.Contains(stdout, want) {
				t.Errorf("%s: output does not contain %q:\n%s", name, want, stdout)
			}
		}
	}
}

func TestConfigFileWithoutSettingsOnlyWarns(t *testing.T) {
	for _, text := range []string{"", "# nothing\n", "---\n", "{}\n"} {
		file := clitest.WriteFile(t, "lockd.yaml", text)
		_, stderr, code := runCheckConfig(t, "--config", file)
		if want := "warning: " + file + ": the file has no settings"; code != 0 || !strings.Contains(stderr, want) {
			t.Errorf("%q: got exit code %d, stderr %q; want 0 and %q", text, code, stderr, want)
		}
	}
	_, stderr, code := runCheckConfig(t, "--config", clitest.WriteFile(t, "lockd.yaml", "name: \"n1\n"))
	if code != exit.Usage || strings.Contains(stderr, "no settings") {
		t.Errorf("syntax error: got exit code %d, stderr %q; want only the error", code, stderr)
	}
}

// TestEmptyVariablesAreIgnored checks that an empty variable counts as unset. Docker Compose passes
// empty variables if their source is not set.
func TestEmptyVariablesAreIgnored(t *testing.T) {
	file := clitest.WriteFile(t, "lockd.yaml", "pprof: true\nheartbeat: 60ms\n")
	for _, name := range []string{
		"HEARTBEAT", "PPROF", "MAX_CONNECTIONS", "JOIN", "LISTEN_CLIENT", "OUTPUT", "ENDPOINTS", "TIMEOUT", "HTTP",
	} {
		t.Setenv("LOCKD_"+name, "")
	}
	stdout, stderr, code := runCheckConfig(t, "--config", file)
	if code != 0 || !strings.Contains(stdout, "pprof: true # "+file+":1\n") ||
		!strings.Contains(stdout, "heartbeat: 60ms # "+file+":2\n") ||
		!strings.Contains(stdout, "listen_client: 127.0.0.1:7400 # default\n") {
		t.Errorf("unexpected result: exit code %d, output:\n%s%s", code, stderr, stdout)
	}
	if value, ok := os.LookupEnv("LOCKD_ENDPOINTS"); ok {
		t.Errorf("LOCKD_ENDPOINTS = %q, want it to be unset", value)
	}
}

// TestSettingPrecedence checks that a flag overrides the environment, which overrides the file,
// which overrides the default. It also checks that the output names the source of each value.
func TestSettingPrecedence(t *testing.T) {
	file := clitest.WriteFile(t, "lockd.yaml", "name: file\ncluster_name: file\ndata_dir: file\nmin_free: 1GiB\n")
	t.Setenv("LOCKD_NAME", "env")
	t.Setenv("LOCKD_CLUSTER_NAME", "env")
	t.Setenv("LOCKD_PPROF", "true")
	t.Setenv("LOCKD_LOCK_CLASSES", "jobs/, db/")
	stdout, stderr, code := runCheckConfig(t, "--name", "flag", "--config", file, "--heartbeat=20ms")
	if code != 0 {
		t.Fatalf("command failed: %s", stderr)
	}
	for _, want := range []string{
		"name: flag # flag --name", "cluster_name: env # LOCKD_CLUSTER_NAME", "data_dir: file # " + file + ":3",
		"log_level: info # default",
		"pprof: true # LOCKD_PPROF", "lock_classes: [jobs/, db/] # LOCKD_LOCK_CLASSES",
		"heartbeat: 20ms # flag --heartbeat",
		"min_free: 1GiB # " + file + ":4",
	} {
		if !strings.Contains(stdout, want+"\n") {
			t.Errorf("output does not contain %q:\n%s", want, stdout)
		}
	}
}

// TestPrintedSettingsRoundTrip checks that the output of --check-config is an equivalent
// configuration file.
func TestPrintedSettingsRoundTrip(t *testing.T) {
	stdout, stderr, code := runCheckConfig(t, "--name", "n2", "--initial-cluster", "n1=127.0.0.1:1,n2=127.0.0.1:2",
		"--max-queue", "3MiB", "--token-floor", "77", "--no-wait", "--log-format", "json")
	if code != 0 {
		t.Fatalf("command failed: %s", stderr)
	}
	reprinted, stderr, code := runCheckConfig(t, "--config", clitest.WriteFile(t, "again.yaml", stdout))
	if code != 0 {
		t.Fatalf("command failed: %s", stderr)
	}
	stripComments := func(text string) string {
		var b strings.Builder
		for line := range strings.Lines(text) {
			setting, _, _ := strings.Cut(line, " # ")
			b.WriteString(setting + "\n")
		}
		return b.String()
	}
	if diff := cmp.Diff(stripComments(stdout), stripComments(reprinted)); diff != "" {
		t.Errorf("mismatch (-want +got):\n%s", diff)
	}
}

func TestSecretsAreMasked(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "authorization=Bearer hunter2")
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:4317")
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "https://user:hunter2@127.0.0.1:x/?key=hunter2")
	stdout, stderr, code := runCheckConfig(t)
	if code != 0 || strings.Contains(stdout+stderr, "hunter2") ||
		!strings.Contains(stdout, "# OTEL_EXPORTER_OTLP_HEADERS=(masked)\n") ||
		!strings.Contains(stdout, "# OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4317\n") {
		t.Errorf("got exit code %d, want 0 and masked headers; output:\n%s%s", code, stderr, stdout)
	}
}

func TestCheckConfigReportsTelemetryWarnings(t *testing.T) {
	for setting, want := range map[string]string{
		"OTEL_EXPORTER_OTLP_INSECURE=false": "for TLS, use an https URL",
		"OTEL_TRACES_SAMPLER=":              "the node traces every request",
		"OTEL_SDK_DISABLED=1":               "assuming false",
		"OTEL_SERVICE_NAME=locks":           "",
	} {
		t.Run(setting, func(t *testing.T) {
			t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:4318")
			t.Setenv("OTEL_TRACES_SAMPLER", "always_on")
			name, value, _ := strings.Cut(setting, "=")
			t.Setenv(name, value)
			_, stderr, code := runCheckConfig(t)
			if code != 0 || !strings.Contains(stderr, want) || (want == "" && stderr != "") {
				t.Errorf("got exit code %d and %q, want 0 and %q", code, stderr, want)
			}
		})
	}
}

// TestInvalidSettings checks that invalid settings are rejected before any port or data directory
// is opened.
func TestInvalidSettings(t *testing.T) {
	for _, test := range []struct{ args, wantText string }{
		{"--initial-cluster a", `initial_cluster: invalid member "a" (use NAME=HOST:PORT)`},
		{"lockd.yaml", `unexpected argument "lockd.yaml"; to read a configuration file, use --config FILE`},
		{"--log-level loud", `log_level: invalid level "loud" (use debug, info, warn or error)`},
		{"--log-format xml", `log_format: invalid format "xml" (use text or json)`},
		{"--listen-client nowhere:", `listen_client: invalid address "nowhere:" (use host:port)`},
		{"--dev --data-dir /tmp/x", "data_dir and dev are mutually exclusive"},
		{"--tls-key x", "tls_cert is required"},
		{"--tls-cert x --tls-key y --initial-cluster lockd-1=a:1,b=b:1", "tls_ca is required"},
		{"--tls-cert no.pem --tls-key no.key", "no.pem"},
		{"--heartbeat 1s --election-timeout 2s", "election_timeout 2s must be at least five times heartbeat 1s"},
		{"--max-connections x", `flag --max-connections: invalid number "x"`},
	} {
		_, stderr, code := runCheckConfig(t, strings.Fields(test.args)...)
		if code != exit.Usage || !strings.Contains(stderr, test.wantText) {
			t.Errorf("%s: got exit code %d (want %d), stderr: %s", test.args, code, exit.Usage, stderr)
		}
	}
	if _, stderr, code := runCheckConfig(t, "--dev"); code != 0 {
		t.Errorf("--dev: got exit code %d (want 0), stderr: %s", code, stderr)
	}
}

func TestDevFlagOverridesDataDirVariable(t *testing.T) {
	t.Setenv("LOCKD_DATA_DIR", "/var/lib/lockd")
	if _, stderr, code := runInProcess(t, "serve", "--check-config", "--dev"); code != 0 {
		t.Errorf("--dev flag: got exit code %d (want 0), stderr: %s", code, stderr)
	}
	t.Setenv("LOCKD_DEV", "true")
	if _, stderr, _ := runInProcess(t, "serve", "--check-config"); !strings.Contains(stderr, "mutually exclusive") {
		t.Errorf("LOCKD_DEV with LOCKD_DATA_DIR: got stderr %q, want a conflict error", stderr)
	}
}

// TestListSettingsAccumulate checks that no element of a list setting is dropped. A node with a
// partial --initial-cluster would create a separate cluster and grant locks that are already held.
func TestListSettingsAccumulate(t *testing.T) {
	var lists int
	for _, s := range config.Settings() {
		if _, ok := s.Flag(config.Defaults()).(*cli.StringSliceFlag); !ok {
			continue
		}
		lists++
		items := []string{"n1", "n2", "n3"}
		switch s.Name {
		case "initial-cluster":
			items = []string{"n1=127.0.0.1:1", "n2=127.0.0.1:2", "n3=127.0.0.1:3"}
		case "http-public-url":
			items = []string{"https://n1/", "https://n2/", "https://n3/"}
		}
		check := func(source string, args ...string) {
			t.Helper()
			stdout, stderr, code := runCheckConfig(t, append(args, "--name", "n1")...)
			want := s.Key() + ": [" + strings.Join(items, ", ") + "]"
			if code != 0 || !strings.Contains(strings.ReplaceAll(stdout, "'", ""), want) {
				t.Errorf("set via %s: got exit code %d, output: %s%s; want 0 and %s",
					source, code, stderr, stdout, want)
			}
		}
		check("flags", "--"+s.Name, items[0], "--"+s.Name+"="+items[1]+","+items[2])
		check("a file", "--config",
			clitest.WriteFile(t, "lockd.yaml", s.Key()+":\n  - "+items[0]+"\n  - "+items[1]+", "+items[2]+"\n"))
		t.Run(s.EnvVar(), func(t *testing.T) {
			t.Setenv(s.EnvVar(), items[0]+", "+items[1]+","+items[2])
			check("the environment")
		})
	}
	if lists < 3 {
		t.Errorf("found %d list settings, want at least 3", lists)
	}
}

func TestSettingsAsPeopleTypeThem(t *testing.T) {
	t.Setenv("LOCKD_PPROF", "yes")
	t.Setenv("LOCKD_TIMEOUT", "10")
	t.Setenv("LOCKD_MAX_STATE", "1Gi\r")
	stdout, stderr, code := runCheckConfig(t, "--no-wait=on", "--config", clitest.WriteFile(t, "lockd.yaml", `
name: &node n1
zone: *node
Min-Free: 1 GB
replace_after: 600
idle_timeout: 1 day
max_connections: 1e+06
listen_client: 0.0.0.0:9000
insecure: Yes
advertise_client: N1
listen_raft: tcp://127.0.0.2/
listen_http: false
initial_cluster: n1 = 127.0.0.2 n2=http://127.0.0.3:9001,
join: n2 tcp://n3, file:///my seeds
`))
	if code != 0 || stderr != "" {
		t.Fatalf("got exit code %d (want 0), stderr: %s", code, stderr)
	}
	for _, want := range []string{
		"pprof: true", "max_state: 1GiB", "no_wait: true", "zone: n1", "min_free: 1000000000B", "replace_after: 10m",
		"idle_timeout: 24h", "max_connections: 1000000", "advertise_client: N1:9000",
		"listen_raft: 127.0.0.2:7401", `listen_http: "off"`,
		"initial_cluster: ['n1=127.0.0.2:7401', 'n2=127.0.0.3:9001']", "join: [n2, 'n3:7402', 'file:///my seeds']",
	} {
		if !strings.Contains(stdout, "\n"+want+" #") {
			t.Errorf("output does not contain %q:\n%s", want, stdout)
		}
	}
}
