package recovery_test

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lockd/lockd/internal/cluster/recovery"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// withReadOnlyParent calls f on a thread that cannot write to the parent of dir, even as root.
func withReadOnlyParent(t *testing.T, dir string, f func() error) {
	t.Helper()
	parent := filepath.Dir(dir)
	if err := os.Chmod(parent, 0o500); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = os.Chmod(parent, 0o700) }()
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread exits with the goroutine
		var noCaps [2]unix.CapUserData
		if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &noCaps[0]); err != nil {
			result <- err
			return
		}
		result <- f()
	}()
	if err := <-result; err != nil {
		t.Fatal(err)
	}
}

func TestRecoveryLayouts(t *testing.T) {
	tier.System(t)
	t.Parallel()
	lost := loseCluster(t)

	t.Run("read-only parent", func(t *testing.T) {
		dir := copyDataDir(t, lost.dirs[2])
		key := filepath.Join(dir, "gossip.key")
		if err := os.WriteFile(key, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		var recovered lockd.Recovery
		var restored lockd.Restored
		withReadOnlyParent(t, dir, func() (err error) {
			o, errCrashed := recovery.RecoverOptions{DataDir: dir}, errors.New("crashed")
			o.CrashAfter(recovery.FirstSwapStep, errCrashed)
			if _, err := recovery.Recover(t.Context(), o); !errors.Is(err, errCrashed) {
				return err
			}
			if recovered, err = lockd.Recover(t.Context(), lockd.RecoverOptions{DataDir: dir}); err != nil {
				return err
			}
			restored, err = lockd.Restore(t.Context(), lockd.RestoreOptions{
				Snapshot: recovered.Before, Name: "n3", DataDir: dir, Replace: true,
			})
			return err
		})
		if recovered.Before != filepath.Join(dir, "before-recovery-1") ||
			restored.ArchiveDir != filepath.Join(dir, "before-restore-1") {
			t.Errorf("old files were archived in %q and %q, want subdirectories of the data directory",
				recovered.Before, restored.ArchiveDir)
		}
		if _, err := os.Stat(key); err != nil {
			t.Errorf("unrelated file was moved: %v", err)
		}
		lost.checkRecovered(t, dir)
	})

	t.Run("higher tokens in an archived directory", func(t *testing.T) {
		dir, highTokenDir := copyDataDir(t, lost.dirs[2]), copyDataDir(t, lost.dirs[2])
		o := lockd.RecoverOptions{DataDir: highTokenDir, TokenFloor: 1 << 52}
		if _, err := lockd.Recover(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		lost.checkRecovered(t, highTokenDir).Stop(0)
		if err := os.Rename(highTokenDir, filepath.Join(dir, "before-recovery-1")); err != nil {
			t.Fatal(err)
		}
		result, err := lockd.Recover(t.Context(), lockd.RecoverOptions{DataDir: dir})
		if err != nil || result.Seed <= 1<<52 || !strings.Contains(strings.Join(result.Warnings, ""), "--token-floor") {
			t.Errorf("Recover = %+v, %v; want a higher seed and a warning", result, err)
		}
	})
}
