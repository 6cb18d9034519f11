//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestSystemdUnit checks that the packaged files use only existing settings and that systemd
// accepts the unit.
func TestSystemdUnit(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join("..", "..", "packaging", "systemd", name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	unit := read("lockd.service")
	variablePattern := regexp.MustCompile(`(?m)^(?:Environment=|#)(LOCKD_\w+)=(.*)$`)
	for _, line := range variablePattern.FindAllStringSubmatch(unit+read("lockd.env"), -1) {
		if line[1] == "LOCKD_CONFIG" {
			line[2] = writeFile(t, "lockd.yaml", "name: n1\n")
		}
		t.Setenv(line[1], line[2])
	}
	stdout, stderr, code := runCheckConfig(t)
	if code != 0 || strings.Count(stdout, "# LOCKD_") != 7 {
		t.Errorf("got exit code %d (want 0), output:\n%s%s", code, stderr, stdout)
	}

	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("systemd-analyze is not installed")
	}
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	file := writeFile(t, "lockd.service", strings.ReplaceAll(unit, "/usr/bin/lockd", program))
	output, err := exec.CommandContext(t.Context(), "systemd-analyze", "verify", file).CombinedOutput()
	if err != nil || len(output) > 0 {
		t.Errorf("systemd-analyze verify: %v: %s", err, output)
	}
}
