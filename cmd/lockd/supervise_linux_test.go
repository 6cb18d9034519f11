package main

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
)

// escaping is a command whose work is done by a process in a session of its own that heeds nothing. It tells its pid.
const escaping = `setsid sh -c 'trap "" TERM HUP INT; echo $$ >&3; i=0; while [ $((i+=1)) -lt 2000 ]; do sleep 0.05; done' & wait`

// guarded waits until the listener has joined the command's process group.
const guarded = `until grep -qs "(lock-listener) . $PPID $$ " /proc/[0-9]*/stat; do sleep 0.01; done; `

// TestLockHolderThatIsKilledOrStopped: when the next one holds the lock, nothing of the command before it works any more.
func TestLockHolderThatIsKilledOrStopped(t *testing.T) {
	t.Parallel()
	endpoint := server(t)
	for _, sig := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		p := command(t, endpoint, "lock", "a", "--ttl", "2s", "--", "sh", "-c", opened+escaping)
		lines := p.withPipe()
		p.start()
		worker := pipetest.ReadLine(t, lines)
		p.signal(sig)
		out, errs, code := runProcess(t, endpoint, "lock", "a", "--", "sh", "-c", "grep -qs '^State:.[^ZX]' /proc/"+worker+"/status && echo alive || echo dead")
		if code != 0 || out != "dead\n" {
			t.Errorf("%v: when the next one holds the lock, the worker is %s (code %d, %s)", sig, out, code, errs)
		}
		pipetest.WaitClosed(t, lines)
	}
}

// TestLockSignalReachesTheCommandOnce, whether it is sent to lockd, to its process group too, or to every process.
func TestLockSignalReachesTheCommandOnce(t *testing.T) {
	endpoint := server(t)
	for how, send := range map[string]func(lockd int, all []int){
		"lockd alone": func(lockd int, _ []int) { _ = syscall.Kill(lockd, syscall.SIGINT) },
		"as timeout(1)": func(lockd int, _ []int) {
			_ = syscall.Kill(lockd, syscall.SIGINT)
			_ = syscall.Kill(-lockd, syscall.SIGINT)
		},
		"as systemd": func(_ int, all []int) {
			for _, pid := range all {
				_ = syscall.Kill(pid, syscall.SIGINT)
			}
		},
	} {
		p := command(t, endpoint, "lock", "a", "--", "sh", "-c", opened+`trap 'echo got >&3' INT; trap 'echo end >&3; exit 7' TERM; echo $$ $PPID >&3; while :; do sleep 0.05; done`)
		p.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		lines := p.withPipe()
		p.start()
		all := []int{p.Process.Pid}
		for pid := range strings.FieldsSeq(pipetest.ReadLine(t, lines)) {
			n, err := strconv.Atoi(pid)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, n)
		}
		send(p.Process.Pid, all)
		got := pipetest.ReadLine(t, lines)
		p.signal(syscall.SIGTERM) // is handed on after whatever else is
		if end := pipetest.ReadLine(t, lines); got != "got" || end != "end" {
			t.Errorf("%s: the command says %q, %q", how, got, end)
		}
		if code := p.code(); code != 7 {
			t.Errorf("%s: code %d, %s", how, code, p.err.String())
		}
	}
}

// TestLockTwiceControlC kills a command that ignores the first, but not a program that edits its own lines, as a shell does.
func TestLockTwiceControlC(t *testing.T) {
	_, master, said := onTerminal(t, server(t), `"$0" lock a -- sh -c '`+guarded+`trap "sleep 0.2; echo going on" INT; echo running; while :; do sleep 0.05; done'
		echo "code $?"; "$0" lock a -- sh -c '`+guarded+`trap "echo again" INT; stty -icanon; echo editing; while :; do sleep 0.05; done'`)
	expect(t, said, "running")
	fmt.Fprint(master, "\x03")
	expect(t, said, "going on")
	fmt.Fprint(master, "\x03")
	if line := expect(t, said, "code"); !strings.HasSuffix(line, "code 137") {
		t.Errorf("the shell says %q", line)
	}
	expect(t, said, "editing")
	for range 3 {
		fmt.Fprint(master, "\x03")
		expect(t, said, "again")
	}
}

// TestLockTellsWhatIsLeft when it is released, or holds it for that long.
func TestLockTellsWhatIsLeft(t *testing.T) {
	endpoint := server(t)
	for _, test := range []struct {
		flag, says string
		free       int
	}{
		{"--shared=false", "still running without the lock: sh (", 0},
		{"--until-last", "holding the lock until these processes exit: sh (", exit.NotAcquired},
	} {
		gate := pipetest.Mkfifo(t)
		p := command(t, endpoint, "lock", "a", test.flag, "--", "sh", "-c", opened+`sh -c 'read go <"$GO"' >/dev/null 2>&1 & exit 3`)
		p.Env = append(p.Env, "GO="+gate)
		lines := p.withPipe()
		p.start()
		until(t, "it tells what is left", func() bool { return strings.Contains(p.err.String(), test.says) })
		if test.free == 0 {
			<-p.ended
		}
		if _, errs, code := runProcess(t, endpoint, "lock", "a", "--try", "--", "true"); code != test.free {
			t.Errorf("%s: another one acquires it with code %d, %s", test.flag, code, errs)
		}
		if err := os.WriteFile(gate, []byte("go\n"), 0); err != nil {
			t.Fatal(err)
		}
		pipetest.WaitClosed(t, lines)
		if code := p.code(); code != 3 {
			t.Errorf("%s: code %d, %s", test.flag, code, p.err.String())
		}
	}
}

// TestFirstProcessOfAContainer: it is given the orphans of others, which stay for ever if it does not take note of their end.
func TestFirstProcessOfAContainer(t *testing.T) {
	unshare, err := exec.LookPath("unshare")
	if err != nil || exec.CommandContext(t.Context(), unshare, "--pid", "--fork", "--mount-proc", "true").Run() != nil {
		t.Skip("no containers can be made here")
	}
	const script = `while grep -qs "(sleep) [^Z]" /proc/[0-9]*/stat; do :; done; grep -s "(sleep) Z" /proc/[0-9]*/stat; exit 5`
	p := command(t, server(t))
	p.Path, p.Args = unshare, []string{
		"unshare", "--pid", "--fork", "--mount-proc", "sh", "-c", `(sleep 0 &); (sleep 0.3 &); exec "$0" lock a -- sh -c '` + script + `'`, os.Args[0],
	}
	if code := p.start().code(); code != 5 || p.out.String() != "" {
		t.Errorf("code %d, %s%s", code, p.out.String(), p.err.String())
	}
}
