package rolling

import (
	"os"
	"testing"

	"github.com/lockd/lockd/internal/test/releases"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// A binary is a lockd executable: either an earlier version or the current build.
type binary struct{ version, path string }

func currentBuild(t *testing.T) binary {
	t.Helper()
	return binary{"current", testcluster.Binary(t)}
}

// oldBuild builds the version that LOCKD_OLD selects: "latest" for the latest release, or a commit.
// The name of every test that calls it must match ^Test(Mixed|Released).
func oldBuild(t *testing.T) binary {
	t.Helper()
	releases.SkipUnlessSelected(t)
	if commit := os.Getenv("LOCKD_OLD"); commit != "latest" {
		return binary{commit, testcluster.BinaryAt(t, commit)}
	}
	latest := releases.Latest(t)
	return binary{latest.Version, testcluster.BinaryAt(t, latest.Commit)}
}
