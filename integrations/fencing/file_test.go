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
	need(t, "flock")
	s, script := shell{t: t, dir: t.TempDir()}, example(t, "flock")
	t.Chdir(s.dir)
	check.OK(t, os.WriteFile("report", nil, 0o600))
	ways := []update{
		func(token uint64, change func([]byte) []byte) error { return s.update(script, token, change) },
		func(token uint64, change func([]byte) []byte) error { return updateFile(t.Context(), token, change) },
	}
	testHolders(t, ways...)

	// The shell is paused within a step, and Go must find the fence file locked.
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	var beside error
	function, _, _ := strings.Cut(script, "draft=")
	check.OK(t, s.update(function+"fenced change report", 2*firstToken, func(data []byte) []byte {
		beside = updateFile(ended, 2*firstToken+1, increment)
		return data
	}))
	if !errors.Is(beside, context.Canceled) {
		t.Errorf("beside a step of the shell: %v", beside)
	}

	for i, u := range ways {
		check.OK(t, os.WriteFile("report.fence", []byte("damaged\n"), 0o600))
		if u(firstToken, increment) == nil {
			t.Errorf("way %d has passed a damaged fence", i)
		}
	}
}
