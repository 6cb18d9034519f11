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

// TestUnitOfSystemd: the files that are shipped name settings that exist, and systemd takes the unit.
func TestUnitOfSystemd(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join("..", "..", "packaging", "systemd", name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	unit := read("lockd.service")
	for _, line := range regexp.MustCompile(`(?m)^(?:Environment=|#)(LOCKD_\w+)=(.*)$`).FindAllStringSubmatch(unit+read("lockd.env"), -1) {
		if line[1] == "LOCKD_CONFIG" {
			line[2] = writeFile(t, "lockd.yaml", "name: n1\n")
		}
		t.Setenv(line[1], line[2])
	}
	out, errs, code := checked(t)
	if code != 0 || strings.Count(out, "# LOCKD_") != 7 {
		t.Errorf("code %d, %s%s", code, errs, out)
	}

	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("systemd is not on this machine, and nothing else can judge the unit")
	}
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	file := writeFile(t, "lockd.service", strings.ReplaceAll(unit, "/usr/bin/lockd", program))
	if said, err := exec.CommandContext(t.Context(), "systemd-analyze", "verify", file).CombinedOutput(); err != nil || len(said) > 0 {
		t.Errorf("%v: %s", err, said)
	}
}
