//go:build unix

package e2etest

import (
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/internal/test/prereq"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestSystemdUnit checks that the packaged files use only existing settings and that systemd
// accepts the unit.
func TestSystemdUnit(t *testing.T) {
	tier.System(t)
	unit := clitest.ReadSystemdFile(t, "lockd.service")
	variablePattern := regexp.MustCompile(`(?m)^(?:Environment=|#)(LOCKD_\w+)=(.*)$`)
	for _, line := range variablePattern.FindAllStringSubmatch(unit+clitest.ReadSystemdFile(t, "lockd.env"), -1) {
		if line[1] == "LOCKD_CONFIG" {
			line[2] = clitest.WriteFile(t, "lockd.yaml", "name: n1\n")
		}
		t.Setenv(line[1], line[2])
	}
	stdout, stderr, code := runInProcess(t, "serve", "--check-config")
	if code != 0 || strings.Count(stdout, "# LOCKD_") != 7 {
		t.Errorf("got exit code %d (want 0), output:\n%s%s", code, stderr, stdout)
	}
	verifyUnit(t, "lockd.service")
}

// TestGatewayUnit checks that the gateway's environment file uses only its own variables and that
// systemd accepts the unit.
func TestGatewayUnit(t *testing.T) {
	tier.System(t)
	t.Parallel()
	app := clitest.NewProgram(commands, nil, io.Discard, io.Discard).App()
	var known []string
	for _, f := range slices.Concat(app.Flags, app.Command("gateway").Flags) {
		known = append(known, cmdline.EnvVars(f)...)
	}
	for _, name := range regexp.MustCompile(`LOCKD_\w+`).FindAllString(clitest.ReadSystemdFile(t, "gateway.env"), -1) {
		if !slices.Contains(known, name) {
			t.Errorf("gateway.env contains %s, which the gateway does not read", name)
		}
	}
	verifyUnit(t, "lockd-gateway.service")
}

// TestNeedrestartSkipsUnits evaluates the packaged file as needrestart does.
func TestNeedrestartSkipsUnits(t *testing.T) {
	tier.System(t)
	t.Parallel()
	prereq.Programs(t, "perl")
	script := `use strict; my %nrconf = (override_rc => {qr(^dbus) => 0}); eval shift; die $@ if $@;
		my $rules = $nrconf{override_rc};
		print join " ", grep { my $unit = $_; grep { $unit =~ /$_/ && !$rules->{$_} } keys %$rules } @ARGV`
	const skipped = "dbus.service lockd.service lockd-gateway.service lockd-elect@scheduler.service"
	args := append([]string{"-e", script, clitest.ReadSystemdFile(t, "needrestart.conf")},
		strings.Fields(skipped+" lockdown.service nfs-lockd.service")...)
	if got, err := exec.CommandContext(t.Context(), "perl", args...).CombinedOutput(); string(got) != skipped {
		t.Errorf("got skipped units %q (error: %v), want %q", got, err, skipped)
	}
}

func verifyUnit(t *testing.T, name string) {
	t.Helper()
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("systemd-analyze is not installed")
	}
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	file := clitest.WriteFile(t, name, strings.ReplaceAll(clitest.ReadSystemdFile(t, name), "/usr/bin/lockd", program))
	output, err := exec.CommandContext(t.Context(), "systemd-analyze", "verify", file).CombinedOutput()
	if err != nil || len(output) > 0 {
		t.Errorf("systemd-analyze verify: %v: %s", err, output)
	}
}
