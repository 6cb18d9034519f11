package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// checked returns what --check-config prints.
func checked(t *testing.T, args ...string) (settings, errs string, code int) {
	t.Helper()
	return runHere(t, append([]string{"serve", "--check-config"}, args...)...)
}

// TestFileErrorsNameTheLine, all of them at once.
func TestFileErrorsNameTheLine(t *testing.T) {
	file := writeFile(t, "lockd.yaml", `# a node
name: n1
listen_cleint: 127.0.0.1:7400
drain_timeout: soon
initial_cluster:
  - n1=127.0.0.1:7401
max_connections: many
name: n2
min_free: 1 GB
pprof: perhaps
heartbeat:
lock_classes: [[a]]
token_floor: -1
advertise_raft: {a: b}
`)
	_, errs, code := checked(t, "--config", file)
	want := strings.ReplaceAll(`lockd: FILE:3: unknown key "listen_cleint"; did you mean listen_client?
       FILE:4: drain_timeout: invalid duration "soon" (use e.g. 500ms, 10s or 24h)
       FILE:7: max_connections: invalid number "many"
       FILE:8: duplicate key name (first set on line 2)
       FILE:9: min_free: invalid size "1 GB" (use binary units, e.g. 4MiB or 1GiB)
       FILE:10: pprof: invalid boolean "perhaps" (use true or false)
       FILE:11: heartbeat: expected a single value
       FILE:12: lock_classes: expected a list of strings
       FILE:13: token_floor: invalid number "-1"
       FILE:14: advertise_raft: expected a single value
       see: lockd help serve
`, "FILE", file)
	if diff := cmp.Diff(want, errs); diff != "" || code != exit.Usage {
		t.Errorf("code %d: %s", code, diff)
	}
}

func TestFileThatIsNone(t *testing.T) {
	for text, says := range map[string]string{
		"name: [":                        "FILE:1: did not find expected node content",
		"- a\n- b\n":                     "FILE:1: expected a mapping of keys to values",
		"a: b\n\tc: d\n":                 "FILE:2: found a tab character",
		"name: n1\n---\ninitial_cluster": "FILE:3: unexpected second YAML document after ---",
		"# Z\xfcrich\nname: n1\n":        "FILE:1: invalid UTF-8",
		"heartbeat: 10\n":                `FILE:1: heartbeat: missing unit in duration "10" (use e.g. 10s or 10ms)`,
		"\n\nlisten_raft: here\n":        `FILE:3: listen_raft "here" is not host:port`,
		"listen_http: here\n":            `FILE:1: listen_http "here" is not host:port`,
	} {
		file := writeFile(t, "lockd.yaml", text)
		_, errs, code := checked(t, "--config", file)
		says = strings.ReplaceAll(says, "FILE", file)
		if !strings.Contains(errs, says) || (code == exit.Usage) != (says != "") {
			t.Errorf("%q: code %d, %s", text, code, errs)
		}
	}
	_, errs, code := checked(t, "--config", "no/such/file.yaml")
	if code != exit.Usage || !strings.Contains(errs, "--config: open no/such/file.yaml: no such file") {
		t.Errorf("code %d, %s", code, errs)
	}
}

// TestFilesAsPeopleSaveThem, and words as they type them.
func TestFilesAsPeopleSaveThem(t *testing.T) {
	plain := "---\nname: n1\npprof: yes\nlog_level: WARNING\nlog_format: JSON\nmin_free: 0\nheartbeat: 0s\ndrain_timeout: 20 s\n"
	wide := []byte{0xff, 0xfe}
	for _, b := range []byte(plain) {
		wide = append(wide, b, 0)
	}
	for name, text := range map[string]string{
		"plain": plain, "marked": "\ufeff" + plain, "UTF-16": string(wide), "from Windows": strings.ReplaceAll(plain, "\n", "\r\n"),
		"with an end": plain + "---\n", "with dots": plain + "...\n",
	} {
		out, errs, code := checked(t, "--config", writeFile(t, "lockd.yaml", text))
		if code != 0 {
			t.Errorf("%s: code %d, %s", name, code, errs)
		}
		for _, want := range []string{
			"name: n1 #", "pprof: true #", "log_level: warning #", "log_format: json #", "min_free: 0B #", "drain_timeout: 20s #", ":7: 0 selects the default",
		} {
			if !strings.Contains(out, want) {
				t.Errorf("%s: %s is missing in\n%s", name, want, out)
			}
		}
	}
	for _, text := range []string{"", "# nothing\n", "---\n"} {
		if _, errs, code := checked(t, "--config", writeFile(t, "lockd.yaml", text)); code != 0 {
			t.Errorf("%q: code %d, %s", text, code, errs)
		}
	}
}

// TestEmptyVariablesSayNothing, as those of a compose file whose own variable is not set.
func TestEmptyVariablesSayNothing(t *testing.T) {
	file := writeFile(t, "lockd.yaml", "pprof: true\nheartbeat: 60ms\n")
	for _, name := range []string{"HEARTBEAT", "PPROF", "MAX_CONNECTIONS", "JOIN", "LISTEN_CLIENT", "OUTPUT", "ENDPOINTS", "TIMEOUT", "HTTP"} {
		t.Setenv("LOCKD_"+name, "")
	}
	out, errs, code := checked(t, "--config", file)
	if code != 0 || !strings.Contains(out, "pprof: true # "+file+":1\n") || !strings.Contains(out, "heartbeat: 60ms # "+file+":2\n") ||
		!strings.Contains(out, "listen_client: 127.0.0.1:7400 # default\n") {
		t.Errorf("code %d, %s%s", code, errs, out)
	}
	if left, ok := os.LookupEnv("LOCKD_ENDPOINTS"); ok {
		t.Errorf("the endpoints are %q, and not the default", left)
	}
}

// TestPrecedence: flag, then environment, then file, then default; and the print says which.
func TestPrecedence(t *testing.T) {
	file := writeFile(t, "lockd.yaml", "name: file\ncluster_name: file\ndata_dir: file\nmin_free: 1GiB\n")
	t.Setenv("LOCKD_NAME", "env")
	t.Setenv("LOCKD_CLUSTER_NAME", "env")
	t.Setenv("LOCKD_PPROF", "true")
	t.Setenv("LOCKD_LOCK_CLASSES", "jobs/, db/")
	out, errs, code := checked(t, "--name", "flag", "--config", file, "--heartbeat=20ms")
	if code != 0 {
		t.Fatal(errs)
	}
	for _, want := range []string{
		"name: flag # flag --name", "cluster_name: env # LOCKD_CLUSTER_NAME", "data_dir: file # " + file + ":3", "log_level: info # default",
		"pprof: true # LOCKD_PPROF", "lock_classes: [jobs/, db/] # LOCKD_LOCK_CLASSES", "heartbeat: 20ms # flag --heartbeat",
		"min_free: 1GiB # " + file + ":4",
	} {
		if !strings.Contains(out, want+"\n") {
			t.Errorf("%s is missing in\n%s", want, out)
		}
	}
}

// TestPrintedSettingsCanBeRead again, and mean the same.
func TestPrintedSettingsCanBeRead(t *testing.T) {
	out, errs, code := checked(t, "--name", "n2", "--initial-cluster", "n1=127.0.0.1:1,n2=127.0.0.1:2", "--max-queue", "3MiB", "--token-floor", "77", "--no-wait", "--log-format", "json")
	if code != 0 {
		t.Fatal(errs)
	}
	again, errs, code := checked(t, "--config", writeFile(t, "again.yaml", out))
	if code != 0 {
		t.Fatal(errs)
	}
	strip := func(text string) string {
		var b strings.Builder
		for line := range strings.Lines(text) {
			setting, _, _ := strings.Cut(line, " # ")
			b.WriteString(setting + "\n")
		}
		return b.String()
	}
	if diff := cmp.Diff(strip(out), strip(again)); diff != "" {
		t.Error(diff)
	}
}

func TestSecretsAreMasked(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "authorization=Bearer hunter2")
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:4317")
	out, errs, code := checked(t)
	if code != 0 || strings.Contains(out, "hunter2") || !strings.Contains(out, "# OTEL_EXPORTER_OTLP_HEADERS=(masked)\n") ||
		!strings.Contains(out, "# OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4317\n") {
		t.Errorf("code %d, %s\n%s", code, errs, out)
	}
}

// TestSettingsThatMakeNoNode are refused before anything is opened.
func TestSettingsThatMakeNoNode(t *testing.T) {
	for _, test := range []struct{ args, says string }{
		{"--initial-cluster a", `initial_cluster: invalid member "a" (use NAME=HOST:PORT)`},
		{"--log-level loud", `log_level: invalid level "loud" (use debug, info, warn or error)`},
		{"--log-format xml", `log_format: invalid format "xml" (use text or json)`},
		{"--listen-client nowhere", `listen_client "nowhere" is not host:port`},
		{"--dev --data-dir /tmp/x", "data_dir and dev exclude each other"},
		{"--tls-key x", "tls_cert is required"},
		{"--tls-cert x --tls-key y --initial-cluster lockd-1=a:1,b=b:1", "tls_ca is required"},
		{"--tls-cert no.pem --tls-key no.key", "no.pem"},
		{"--heartbeat 1s --election-timeout 2s", "election_timeout 2s is less than five times heartbeat 1s"},
		{"--max-connections x", `flag --max-connections: invalid number "x"`},
	} {
		_, errs, code := checked(t, strings.Fields(test.args)...)
		if code != exit.Usage || !strings.Contains(errs, test.says) {
			t.Errorf("%s: code %d, %s", test.args, code, errs)
		}
	}
	if _, errs, code := checked(t, "--dev"); code != 0 {
		t.Errorf("--dev: code %d, %s", code, errs)
	}
}

func TestDevFlagWinsOverDataDirVariable(t *testing.T) {
	t.Setenv("LOCKD_DATA_DIR", "/var/lib/lockd")
	if _, errs, code := runHere(t, "serve", "--check-config", "--dev"); code != 0 {
		t.Errorf("with the flag: code %d, %s", code, errs)
	}
	t.Setenv("LOCKD_DEV", "true")
	if _, errs, _ := runHere(t, "serve", "--check-config"); !strings.Contains(errs, "exclude each other") {
		t.Errorf("with two variables: %q", errs)
	}
}
