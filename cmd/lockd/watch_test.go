//go:build unix

package main

import (
	"strconv"
	"strings"
	"syscall"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

// TestWatchCommand: what three watches say of the same events: for people, for programs, and by a command.
func TestWatchCommand(t *testing.T) {
	endpoint := server(t)
	c := holder(t, endpoint)
	before := mustLock(t, c, "jobs/old")
	people := command(t, endpoint, "watch", "--prefix", "jobs/", "--current").start()
	programs := command(t, endpoint, "watch", "jobs/new", "--current", "-o", "json").start()
	runs := command(t, endpoint, "watch", "jobs/new", "--current", "--", "sh", "-c",
		`echo "$LOCKD_EVENT $LOCKD_EVENT_NAME $LOCKD_EVENT_TOKEN $LOCKD_EVENT_IDENTITY $LOCKD_EVENT_HOW $LOCKD_EVENT_VALUE"; test "$LOCKD_EVENT" != ended`).start()
	until(t, "they watch", func() bool {
		return strings.Contains(people.out.String(), "jobs/old") && strings.Contains(programs.out.String(), "current") && strings.Contains(runs.out.String(), "current")
	})
	l := mustLock(t, c, "jobs/new", client.Value([]byte("a\x1b[31mb")))
	if err := l.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	old, token := strconv.FormatUint(before.Token(), 10), strconv.FormatUint(l.Token(), 10)
	until(t, "all is told", func() bool {
		return strings.Contains(people.out.String(), "released") && strings.Contains(programs.out.String(), "released") && strings.Contains(runs.err.String(), "failed")
	})
	for what, lines := range map[string][2][]string{
		"people": {strings.Split(people.out.String(), "\n"), {
			"jobs/old  held by the-test on ", ", token " + old, "jobs/new  granted to the-test on ", ", token " + token,
			"jobs/new  released: the-test on ", ", held for ",
		}},
		"programs": {strings.Split(programs.out.String(), "\n"), {
			`"event":"resync"`, `"event":"current"`, `"event":"granted","name":"jobs/new"`, `"identity":"the-test"`, `"token":` + token, `"event":"ended"`,
			`"how":"released"`,
		}},
		"a command": {strings.Split(runs.out.String(), "\n"), {"resync ", "current ", "granted jobs/new " + token + " the-test  a\x1b[31mb", "ended jobs/new " + token + " the-test released"}},
	} {
		rest := strings.Join(lines[0], "\n")
		for _, want := range lines[1] {
			_, after, ok := strings.Cut(rest, want)
			if !ok {
				t.Errorf("%s: %q is missing, or not in its place, in\n%s", what, want, strings.Join(lines[0], "\n"))
				break
			}
			rest = after
		}
	}
	if says := `lockd: the command failed for event "ended" of jobs/new: exit status 1`; !strings.Contains(runs.err.String(), says) {
		t.Errorf("%s, want %s", runs.err.String(), says)
	}
	people.signal(syscall.SIGTERM)
	if code := people.code(); code != exit.SignalBase+int(syscall.SIGTERM) || people.err.String() != "" {
		t.Errorf("code %d after TERM; it says %s", code, people.err.String())
	}
}

func TestFollowLeader(t *testing.T) {
	endpoint := server(t)
	c := holder(t, endpoint)
	follows := command(t, endpoint, "leader", "scheduler", "--follow").start()
	until(t, "nobody leads", func() bool { return follows.out.String() == "\n" })
	for _, value := range []string{"", "b:80"} {
		l, err := c.Campaign(t.Context(), "scheduler", []byte(value))
		if err == nil {
			err = l.Resign(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	const want = "\nthe-test\n\nb:80\n\n"
	until(t, "all is told", func() bool { return len(follows.out.String()) >= len(want) })
	if got := follows.out.String(); got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// TestWatchRefuses what makes no sense, and to wait for ever for a node that does not answer.
func TestWatchRefuses(t *testing.T) {
	silent := newCable(t) // it listens, and nobody accepts
	defer func() { _ = silent.Close() }()
	for args, want := range map[string]string{
		"watch a b":                       `unexpected argument "b"`,
		"watch --after 5":                 `invalid revision "5" for --after`,
		"watch a -- no-such-command-here": "no-such-command-here: command not found",
		"watch a":                         "accepts connections but does not respond",
	} {
		words := append([]string{"-e", silent.Addr().String(), "--timeout", "100ms"}, strings.Fields(args)...)
		if _, errs, code := runHere(t, words...); code == 0 || !strings.Contains(errs, want) {
			t.Errorf("%s: code %d, %s", args, code, errs)
		}
	}
}
