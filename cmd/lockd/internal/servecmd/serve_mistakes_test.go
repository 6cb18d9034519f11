//go:build unix

package servecmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// forEachSource runs "lockd serve --check-config" with a setting as a flag, as a variable and in
// the file.
func forEachSource(t *testing.T, name, value string, check func(t *testing.T, stdout, stderr string, code int)) {
	t.Helper()
	key := strings.ReplaceAll(name, "-", "_")
	for _, source := range []string{"flag", "variable", "file"} {
		t.Run(name+"/"+source, func(t *testing.T) {
			var args []string
			switch source {
			case "flag":
				args = []string{"--" + name + "=" + value}
			case "variable":
				t.Setenv("LOCKD_"+strings.ToUpper(key), value)
			default:
				args = []string{"--config", clitest.WriteFile(t, "lockd.yaml", key+": '"+value+"'\n")}
			}
			stdout, stderr, code := runCheckConfig(t, args...)
			check(t, stdout, stderr, code)
		})
	}
}

func TestEverySettingExplainsUnexpandedVariable(t *testing.T) {
	tier.Full(t)
	for _, s := range config.Settings() {
		forEachSource(t, s.Name, "${VALUE}", func(t *testing.T, _, stderr string, _ int) {
			if !strings.Contains(stderr, `"${VALUE}"`) || !strings.Contains(stderr, "does not expand") {
				t.Errorf("stderr does not name the value and the cause: %q", stderr)
			}
		})
	}
}

func TestMistakenSettingsAreRejected(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("off", nil, 0o600); err != nil { // an existing audit log is no exception
		t.Fatal(err)
	}
	for _, test := range []struct{ name, value, want string }{
		{"name", "${HOSTNAME}", "does not expand"},
		{"data-dir", "/data # disk 2", "includes a comment"},
		{"join", "n1;n2", "semicolon"},
		{"advertise-client", "fd00::1:7400", "use brackets"},
		{"lock-classes", "jobs/*", "wildcard"},
		{"audit", "off", "would be a file name"},
		{"history-retention", "6m", "minutes or months"},
		{"min-free", "10", "has no unit"},
		{"election-timeout", "500m", "for milliseconds, use ms"},
	} {
		forEachSource(t, test.name, test.value, func(t *testing.T, _, stderr string, code int) {
			if code != exit.Usage || !strings.Contains(stderr, test.value) || !strings.Contains(stderr, test.want) {
				t.Errorf("got exit code %d, stderr %q; want a usage error with %q", code, stderr, test.want)
			}
		})
	}
}

// TestUnusualSettingsAreAccepted covers valid values that resemble a mistake, and values that a
// node with data or a running cluster cannot change.
func TestUnusualSettingsAreAccepted(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, dir := range []string{config.Defaults().DataDir, "$DIR"} {
		if err := os.MkdirAll(filepath.Join(dir, "log"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile("*.yaml", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct{ name, value, effective, warning string }{
		{"name", "${HOSTNAME}", "name: ${HOSTNAME} #", "must keep it"},
		{"cluster-name", `"prod"`, `cluster_name: '"prod"' #`, "quotation marks"},
		{"data-dir", "$DIR", "data_dir: $DIR #", "move the directory too"},
		{"history-retention", "0", `history_retention: "off" #`, "disables the history"},
		{"replace-after", "5", "replace_after: 5s #", "has no unit"},
		{"history-retention", "6min", "history_retention: 6min #", ""},
		{"min-free", "10B", "min_free: 10B #", ""},
		{"zone", "a ", "zone: a #", ""},
		{"access-file", "*.yaml", "access_file: '*.yaml' #", ""},
	} {
		forEachSource(t, test.name, test.value, func(t *testing.T, stdout, stderr string, code int) {
			hasWarning := strings.Contains(stderr, test.warning) && (stderr == "") == (test.warning == "")
			if code != 0 || !strings.Contains(stdout, test.effective) || !hasWarning {
				t.Errorf("got exit code %d, stderr %q; want 0, the warning %q, and %q in:\n%s",
					code, stderr, test.warning, test.effective, stdout)
			}
		})
	}
}

func TestStringTagMarksAValueAsIntended(t *testing.T) {
	check := func(text string) (stdout, stderr string, code int) {
		return runCheckConfig(t, "--config", clitest.WriteFile(t, "lockd.yaml", text))
	}
	_, stderr, code := check(`job_prefixes: ["Daily Sync"]`)
	if code != exit.Usage || !strings.Contains(stderr, "!!str") {
		t.Errorf("without the tag: got exit code %d, stderr %q; want an error that names the tag", code, stderr)
	}
	text := "job_prefixes: [a/, !!str Daily Sync]\nzone: !!str $east\n"
	for range 2 { // the printed settings must load too
		stdout, stderr, code := check(text)
		if code != 0 || strings.Contains(stderr, "Daily") || !strings.Contains(stdout, "Daily Sync]") {
			t.Fatalf("got exit code %d, stderr %q and the settings:\n%s", code, stderr, stdout)
		}
		text = stdout
	}
	for _, text := range []string{"history_retention: !!str 6m", "job_prefixes: [!!str Daily Sync, jobs/*]"} {
		if _, stderr, code := check(text); code != exit.Usage {
			t.Errorf("%s: got exit code %d, stderr %q; want a usage error", text, code, stderr)
		}
	}
}

func TestCheckConfigReportsAllSourcesTogether(t *testing.T) {
	t.Setenv("LOCKD_MINFREE", "5GiB")
	t.Setenv("LOCKD_PPROFF", "true")
	_, stderr, code := runCheckConfig(t, "--server-name", "n1", "--gossip-key-file", os.DevNull,
		"--config", clitest.WriteFile(t, "lockd.yaml", "join: n1;n2\nnane: n1\n---\nzone: a"),
		"--tls-ca", clitest.WriteFile(t, "ca.pem", "-----BEGIN CERTIFICATE-----\n"),
		"--access-file", clitest.WriteFile(t, "access.yaml", "anonymous: {may: {hold: ^a}}"))
	for _, want := range []string{
		"LOCKD_MINFREE", "LOCKD_PPROFF", "--server-name", "create a key", "semicolon", `"nane"`,
		"second YAML document", "corrupt PEM block", "looks like a pattern",
	} {
		if code != exit.Usage || strings.Count(stderr, want) != 1 {
			t.Errorf("got exit code %d, stderr:\n%s\nwant a usage error that has %q once", code, stderr, want)
		}
	}
}

func TestPathsAreResolvedUnlessTheyExistAsWritten(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Chdir(t.TempDir())
	for _, value := range []string{"~/lockd", "$HOME/lockd", "${HOME}/lockd", `"~/lockd"`, home + "/lockd "} {
		forEachSource(t, "data-dir", value, func(t *testing.T, stdout, stderr string, _ int) {
			if !strings.Contains(stdout, "data_dir: "+home+"/lockd #") || stderr != "" {
				t.Errorf("%q: want the home directory and no warning; got stderr %q, stdout:\n%s",
					value, stderr, stdout)
			}
		})
	}

	// A node whose data is in a directory named ~ must keep using it.
	for _, dir := range []string{"~/lockd/log", filepath.Join(home, "lockd")} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	forEachSource(t, "data-dir", "~/lockd", func(t *testing.T, stdout, stderr string, code int) {
		if code != 0 || !strings.Contains(stdout, "data_dir: ~/lockd #") || !strings.Contains(stderr, "named ~") {
			t.Errorf("want the existing directory and a warning; got exit code %d, stderr %q, stdout:\n%s",
				code, stderr, stdout)
		}
	})
}

func TestErrorsKeepTheUsersValue(t *testing.T) {
	for name, value := range map[string]string{
		"name": "Memory Zone", "access-file": "/no/Memory/Name.yaml", "log-level": "Verbose", "tls-mode": "Strict",
		"http-public-url": "DataDir",
	} {
		forEachSource(t, name, value, func(t *testing.T, _, stderr string, code int) {
			if code != exit.Usage || !strings.Contains(stderr, value) {
				t.Errorf("got exit code %d, stderr %q; want a usage error with %q", code, stderr, value)
			}
		})
	}
}

func TestOtherCommandsExplainPathsAndAddresses(t *testing.T) {
	tier.System(t)
	t.Setenv("HOME", "/no/home")
	t.Setenv("LOCKD_ENDPOINTS", clitest.ClosedAddress(t))
	for line, want := range map[string]string{
		"ls --cacert=~/ca.pem":                                  "open /no/home/ca.pem",
		"ls --credential-file ${DIR}/a":                         `--credential-file: "${DIR}/a" contains a variable`,
		"ls -e n1;n2":                                           "separate the items of a list with commas",
		`gateway --listen-redis "0"`:                            "quotation marks",
		"gateway --listen-redis 0 --log-format XML":             `"XML"`,
		"gateway --listen-redis 0 --tls-cert ~/a --tls-key ~/b": "open /no/home/a",
		"serve --check-config --config $DIR/a":                  "does not expand",
	} {
		if _, stderr, code := runInProcess(t, strings.Fields(line)...); code == 0 || !strings.Contains(stderr, want) {
			t.Errorf("lockd %s: got exit code %d, stderr %q; want a failure with %q", line, code, stderr, want)
		}
	}
}
