//go:build unix

package main

import (
	"context"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

// viewer collects the output of a demo, and interrupts the demo when it asks for Ctrl-C.
type viewer struct {
	strings.Builder
	interrupt context.CancelFunc
}

func (v *viewer) Write(b []byte) (int, error) {
	if strings.Contains(string(b), "Press Ctrl-C") {
		v.interrupt()
	}
	return v.Builder.Write(b)
}

// checkDemo runs the demo with the real binary, and checks whether the cluster keeps running.
func checkDemo(t *testing.T, isInteractive, wantStay bool, flags ...string) {
	t.Helper()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	out := &viewer{interrupt: interrupt}
	err := run(ctx, append(flags, "-lockd", testcluster.Binary(t)), isInteractive, out)
	if err != nil || !strings.Contains(out.String(), "No locks were lost.") {
		t.Fatalf("the demo did not finish: %v\n%s", err, out)
	}
	if stayed := ctx.Err() != nil; stayed != wantStay {
		t.Errorf("the cluster kept running: %t, want %t\n%s", stayed, wantStay, out)
	}
}

// TestDemoExitsWithoutTerminal is the end-to-end test of the quick tier. Three node processes grant
// a lock, and a holder and the leader are killed.
func TestDemoExitsWithoutTerminal(t *testing.T) { checkDemo(t, false, false) }

func TestDemoStaysInTerminal(t *testing.T) {
	tier.System(t)
	t.Parallel()
	checkDemo(t, true, true)
}

func TestFlagsOverrideTerminal(t *testing.T) {
	tier.System(t)
	t.Parallel()
	checkDemo(t, false, true, "-stay")
	checkDemo(t, true, false, "-once")
}
