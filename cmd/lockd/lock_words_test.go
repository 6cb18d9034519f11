//go:build unix

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

// TestQuietIsQuiet: cron mails every word, and a job that another host runs is no news.
func TestQuietIsQuiet(t *testing.T) {
	runsManyCommands(t)
	endpoint := server(t)
	mustLock(t, holder(t, endpoint), "taken")
	for _, args := range []string{"lock taken -n -E 0 -- true", "lock taken -w 0.1 -E 0 -- true", "elect taken -n -E 0 -- true", "lease acquire taken -n -E 0"} {
		if out, errs, code := runProcess(t, endpoint, append([]string{"-q"}, strings.Fields(args)...)...); out != "" || errs != "" || code != 0 {
			t.Errorf("%s: code %d, %q, %q", args, code, out, errs)
		}
	}
}

// TestCommandGetsTheSecuritySettings that lockd itself was given, so that it can ask the same cluster.
func TestCommandGetsTheSecuritySettings(t *testing.T) {
	p := command(t, server(t), "--tls=false", "--server-name", "n1", "--credential-file", "who", "lock", "a",
		"-c", `echo "$LOCKD_TLS|$LOCKD_SERVER_NAME|$LOCKD_CREDENTIAL_FILE|${LOCKD_CACERT-unset}"`)
	file := writeFile(t, "who", "me")
	p.Dir = filepath.Dir(file)
	if code := p.start().code(); code != 0 || p.out.String() != "false|n1|"+file+"|unset\n" {
		t.Errorf("code %d, %s%s", code, p.out.String(), p.err.String())
	}
}

// TestLeaseTellsItsEnd as people count it, not as a holder may rely on it.
func TestLeaseTellsItsEnd(t *testing.T) {
	const minute = "2006-01-02 15:04"
	begin := time.Now().Add(48 * time.Hour).Format(minute)
	_, errs, code := runProcess(t, server(t), "lease", "acquire", "--ttl", "48h", "--", "-name")
	if end := time.Now().Add(48 * time.Hour).Format(minute); code != 0 || !strings.Contains(errs, begin) && !strings.Contains(errs, end) {
		t.Errorf("code %d, %s, want %s", code, errs, end)
	}
}

// TestLockOncePerPeriod: the second of two hosts with the same timetable finds the name taken, though the job is done.
func TestLockOncePerPeriod(t *testing.T) {
	endpoint := server(t)
	for _, want := range []int{7, exit.NotAcquired} {
		if _, errs, code := runProcess(t, endpoint, "lock", "jobs/mail", "--at-least", "50s", "--try", "-c", `[ "$LOCKD_TOKEN" -gt 0 ] && exit 7`); code != want {
			t.Errorf("code %d, want %d, %s", code, want, errs)
		}
	}
}

// TestLockWithinItself would wait for ever. Through another lock in between it is noticed too.
func TestLockWithinItself(t *testing.T) {
	runsManyCommands(t)
	endpoint := server(t)
	for _, inner := range []string{`"$0" lock a -- true`, `"$0" lock b -- env ` + asProgram + `=1 "$0" lock a --shared -- true`, `"$0" lease acquire a`} {
		p := command(t, endpoint, "lock", "a", "--", "sh", "-c", asProgram+"=1; export "+asProgram+"; "+inner, os.Args[0])
		if code := p.start().code(); code != exit.Failure || !strings.Contains(p.err.String(), "waiting would deadlock") {
			t.Errorf("%s: code %d, %s", inner, code, p.err.String())
		}
	}
	for _, inner := range []string{`"$0" lock b -- true`, `"$0" lock a --shared -- true`} {
		p := command(t, endpoint, "lock", "a", "--shared", "--", "sh", "-c", asProgram+"=1; export "+asProgram+"; "+inner, os.Args[0])
		if code := p.start().code(); code != 0 {
			t.Errorf("%s: code %d, %s", inner, code, p.err.String())
		}
	}
}
