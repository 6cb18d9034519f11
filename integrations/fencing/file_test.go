//go:build linux

package fencing_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/lockd/lockd/client/go/guard"
	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/prereq"
)

func updateFile(ctx context.Context, token uint64, change func([]byte) []byte) error {
	var data []byte
	err := guard.WithFile(ctx, "report.fence", token, func() (err error) {
		data, err = os.ReadFile("report")
		return err
	})
	if err != nil {
		return err
	}
	draft := fmt.Sprint("report.", token)
	if err := os.WriteFile(draft, change(data), 0o600); err != nil {
		return err
	}
	return guard.WithFile(ctx, "report.fence", token, func() error {
		return os.Rename(draft, "report")
	})
}

func TestFiles(t *testing.T) {
	prereq.Programs(t, "flock")
	s, script := shell{t: t, dir: t.TempDir()}, example(t, "flock")
	python := pythonExample(t, "fenced_file")
	interpreter := pythonCommand(t)
	t.Chdir(s.dir)
	check.OK(t, os.WriteFile("report", nil, 0o600))
	updaters := []updateFunc{
		func(token uint64, change func([]byte) []byte) error { return s.update(script, token, change) },
		func(token uint64, change func([]byte) []byte) error { return updateFile(t.Context(), token, change) },
		func(token uint64, change func([]byte) []byte) error { return s.update(python, token, change) },
	}
	testHolders(t, updaters...)

	// While the shell script is inside a fenced step, the Go code must block on the fence file.
	canceledCtx, cancel := context.WithCancel(t.Context())
	cancel()
	var concurrentErr error
	fencedFunc, _, _ := strings.Cut(script, "draft=")
	check.OK(t, s.update(fencedFunc+"fenced change report", 2*firstToken, func(data []byte) []byte {
		concurrentErr = updateFile(canceledCtx, 2*firstToken+1, increment)
		return data
	}))
	if !errors.Is(concurrentErr, context.Canceled) {
		t.Errorf("update during the script's fenced step: got %v, want context.Canceled", concurrentErr)
	}

	// Python's file lock must exclude the other implementations.
	check.OK(t, guard.WithFile(t.Context(), "report.fence", 2*firstToken, func() error {
		_, err := check.Output(s.command(0, interpreter+
			` -c 'from lockd import guard; guard.fenced_file("report.fence", 2**60, timeout=0).__enter__()'`))
		if !strings.Contains(fmt.Sprint(err), "timed out") {
			t.Errorf("Python block during a Go block: got %v, want a timeout", err)
		}
		return nil
	}))

	for i, u := range updaters {
		check.OK(t, os.WriteFile("report.fence", []byte("corrupt\n"), 0o600))
		if u(firstToken, increment) == nil {
			t.Errorf("updater %d accepted a corrupt fence file", i)
		}
	}
}
