//go:build unix

package main

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

// TestAdviceForWordsOfOtherTools checks that a command or flag of etcdctl, Consul or flock(1) is a
// usage error that names the equivalent in lockd, and that the advice parses as a command line.
func TestAdviceForWordsOfOtherTools(t *testing.T) {
	release := []string{"process that holds it exits", "lockd break NAME", "lockd lease release"}
	for args, want := range map[string][]string{
		"unlock a":           release,
		"UNLOCK a":           release,
		"release a":          release,
		"help unlock":        release,
		"lock -u a":          release,
		"lease revoke x":     {"lockd lease release"},
		"lease grant 60":     {"lockd lease acquire"},
		"lease keep-alive x": {"lockd lease renew"},
		"lease timetolive x": {"lockd lease show"},
		"lease list":         {"lockd ls"},
		"session destroy x":  {"lockd break NAME"},
		"session info x":     {"lockd session show"},
		"session ls":         {"lockd session list"},
		"list":               {"lockd ls"},
		"resign a":           {"lockd break NAME"},
		"acquire a":          {"lockd lock NAME"},
		"campaign a":         {"lockd elect NAME"},
		"get a":              {"lockd show NAME"},
		"member list":        {"lockd cluster members"},
		"endpoint health":    {"lockd status"},
		"agent -dev":         {"lockd serve"},
		"lock --nonblock a":  {"--try"},
		"lock -s a":          {"--shared"},

		"ls --json":                 {"use -o json"},
		"--json cluster status":     {"use -o json"},
		"lock a --no-wait":          {"use --try"},
		"elect a --no-wait":         {"use --try"},
		"lease acquire a --no-wait": {"use --try"},
		"break a --force":           {"use --now", "fencing tokens"},
		"backup":                    {"lockd snapshot save FILE"},
		"restore f":                 {"lockd snapshot restore FILE"},
		"serve --port 7400":         {"--listen-client"},
		"top --prefix jobs/":        {"lockd ls PREFIX"},
		"watch --prefix=jobs/":      {"lockd watch --prefix PREFIX"},
	} {
		stdout, stderr, code := runInProcess(t, strings.Fields(args)...)
		if code != exit.Usage || stdout != "" || strings.Contains(stderr, "did you mean") {
			t.Errorf("%s: got exit code %d (want %d), output: %s%s", args, code, exit.Usage, stdout, stderr)
		}
		for _, text := range want {
			if !strings.Contains(stderr, text) {
				t.Errorf("%s: stderr does not contain %q: %s", args, text, stderr)
			}
		}
		for line := range strings.Lines(stderr) {
			_, command, _ := strings.Cut(line, "run: ")
			if _, err := parseExamples(newProgram(nil, io.Discard, io.Discard).App(), command); err != nil {
				t.Errorf("%s: %v", args, err)
			}
		}
	}
}

// TestDevHintOnlyWithoutEndpoints checks that a test node is suggested only to a user who has not
// selected a cluster. It uses a prepared error, because a real node may run on the default port.
func TestDevHintOnlyWithoutEndpoints(t *testing.T) {
	for args, want := range map[string]bool{"lockd": true, "lockd -e n1": false} {
		var stderr strings.Builder
		p := newProgram(nil, io.Discard, &stderr)
		app := p.App()
		app.Action = p.RawAction(func(context.Context, *command.Context) error {
			return diagnose.NotListening.Wrap("n1:7400", nil)
		})
		code := p.ReportError(app.RunContext(t.Context(), strings.Fields(args)))
		if code != exit.Unavailable || strings.Contains(stderr.String(), "lockd serve --dev") != want {
			t.Errorf("%s: got exit code %d, stderr %q; want the hint: %t", args, code, stderr.String(), want)
		}
	}
}

func TestLeaseReleaseOfLockNameSuggestsBreak(t *testing.T) {
	for arg, want := range map[string]string{
		"jobs/a": "lockd break jobs/a --now", "": "lockd break NAME --now", "0123.x.a": "lockd break NAME --now",
	} {
		if _, stderr, code := runInProcess(t, "lease", "release", arg); code != exit.Usage ||
			!strings.Contains(stderr, want) {
			t.Errorf("%q: got exit code %d and %q, want %d and %q", arg, code, stderr, exit.Usage, want)
		}
	}
}
