//go:build unix

package supervise

import (
	"fmt"
	"io"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestSignalsReachProcessGroup(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, sig := range []syscall.Signal{
		syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH,
	} {
		const script = `trap 'echo parent >&3; exit 0' %[1]d; ` +
			`sh -c 'trap "echo child >&3; exit 0" %[1]d; echo ready >&3; while :; do sleep 0.05; done'; :`
		s := startScript(t, newHold(t, time.Hour), time.Second, fmt.Sprintf(script, int(sig)))
		s.Signals.C <- sig
		got := map[string]bool{pipetest.ReadLine(t, s.lines): true, pipetest.ReadLine(t, s.lines): true}
		if !got["parent"] || !got["child"] {
			t.Errorf("%v: received by %v, want parent and child", sig, got)
		}
		if res := s.wait(t); res.Code != 0 || res.LossErr != nil {
			t.Errorf("%v: got %+v, want code 0 and no loss", sig, res)
		}
	}
}

func TestSecondInterruptKills(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := startScript(t, newHold(t, time.Hour), time.Second, `trap 'echo first >&3' INT; `+loopForever)
	s.Signals.C <- os.Interrupt
	if line := pipetest.ReadLine(t, s.lines); line != "first" {
		t.Errorf("got line %q, want \"first\"", line)
	}
	s.Signals.C <- os.Interrupt
	if res := s.wait(t); res.Code != exit.SignalBase+int(syscall.SIGKILL) || res.LossErr != nil {
		t.Errorf("got %+v, want death by SIGKILL and no loss", res)
	}
}

// TestIgnoredSignalsStayIgnored re-executes the test binary with SIGHUP ignored, as nohup would,
// and checks that neither the process nor its command receives the signal.
func TestIgnoredSignalsStayIgnored(t *testing.T) {
	tier.System(t)
	if os.Getenv("TEST_IGNORES_HANGUP") == "" {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		p, err := os.StartProcess(
			"/bin/sh",
			[]string{"sh", "-c", `trap '' HUP; exec "$0" -test.run=^TestIgnoredSignalsStayIgnored$`, os.Args[0]},
			&os.ProcAttr{Env: append(os.Environ(), "TEST_IGNORES_HANGUP=1"), Files: []*os.File{nil, w, w}},
		)
		if err != nil {
			t.Fatal(err)
		}
		_ = w.Close()
		out, _ := io.ReadAll(r)
		if state, err := p.Wait(); err != nil || !state.Success() {
			t.Errorf("subprocess failed (%v):\n%s", err, out)
		}
		return
	}
	s := CatchSignals(ForwardedSignals()...)
	defer s.Stop()
	if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(os.Getpid(), syscall.SIGUSR1); err != nil {
		t.Fatal(err)
	}
	if sig := <-s.C; sig != syscall.SIGUSR1 {
		t.Errorf("got %v, want SIGUSR1", sig)
	}
	c := startScript(t, newHold(t, time.Hour), time.Second, `echo ready >&3; kill -HUP $$; exit 5`)
	if res := c.wait(t); res.Code != 5 {
		t.Errorf("got %+v, want code 5", res)
	}
}

func TestOnlySIGTERMAndSIGINTCallOnTerminate(t *testing.T) {
	for _, sig := range ForwardedSignals() {
		var called, sent bool
		s := &forwarder{onTerminate: func() { called = true }}
		s.deliver([]os.Signal{sig}, func(syscall.Signal) { sent = true })
		if want := sig == syscall.SIGTERM || sig == syscall.SIGINT; called != want || !sent {
			t.Errorf("%v: OnTerminate called = %t, want %t; forwarded = %t, want true", sig, called, want, sent)
		}
	}
}

// A signal that arrives while the stop function of Signals.Context runs must either cancel the
// context or stay buffered.
func TestStoppingContextDoesNotLoseSignal(t *testing.T) {
	for range 200 {
		s := &Signals{C: make(chan os.Signal, signalBuffer)}
		s.C <- syscall.SIGTERM
		ctx, stopWaiting := s.Context(t.Context())
		stopWaiting()
		if canceled, buffered := SignalCause(ctx) != nil, len(s.C) == 1; canceled == buffered {
			t.Fatalf("canceled = %t, buffered = %t; want exactly one", canceled, buffered)
		}
	}
}

// The command's parent is the guardian, which must treat a signal as if it had been sent to lockd.
func TestSignalToTheParentReachesTheCommand(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, name := range []string{"TERM", "INT", "HUP", "USR1"} {
		script := `trap 'exit 42' ` + name + `; echo ready >&3; kill -` + name + ` $PPID; ` + loopForever
		s := startScript(t, newHold(t, time.Hour), time.Second, script)
		if res := s.wait(t); res.Code != 42 || res.LossErr != nil {
			t.Errorf("%s: got %+v, want code 42 and no loss", name, res)
		}
	}
}
