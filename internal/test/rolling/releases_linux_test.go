package rolling

import (
	"encoding/json"
	"os"
	"os/exec"
	"testing"

	"github.com/lockd/lockd/internal/test/releases"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd/locktable"
)

// A binary is a lockd executable: either an earlier version or the current build.
type binary struct {
	releases.Release
	path string
}

func currentBuild(t *testing.T) binary {
	t.Helper()
	return binary{releases.Release{Version: "current", ClusterVersion: locktable.MaxVersion}, testcluster.Binary(t)}
}

// oldVersions returns the earlier versions that LOCKD_OLD selects, oldest first: "latest" for the
// latest release, "releases" for all of them, or a commit. It skips the test if the variable is
// empty. The name of every test that calls it must match ^Test(Mixed|Released).
func oldVersions(t *testing.T) []releases.Release {
	t.Helper()
	selection, all := os.Getenv("LOCKD_OLD"), releases.All(t)
	if selection == "" {
		t.Skip("builds earlier versions; run make soak SUITE=upgrade, or set LOCKD_OLD to latest, releases or a commit")
	}
	switch selection {
	case "latest":
		return all[len(all)-1:]
	case "releases":
		return all
	default:
		return []releases.Release{{Version: selection, Commit: selection}}
	}
}

// buildOld builds an earlier version. If the cluster version of r is unknown, the binary's own
// report supplies it.
func buildOld(t *testing.T, r releases.Release) binary {
	t.Helper()
	if err := exec.CommandContext(t.Context(), "git", "cat-file", "-e", r.Commit+"^{commit}").Run(); err != nil {
		t.Fatalf("find commit %s (a shallow clone needs git fetch --unshallow): %v", r.Commit, err)
	}
	b := binary{r, testcluster.BinaryAt(t, r.Commit)}
	if r.ClusterVersion != 0 {
		return b
	}
	var report struct {
		Formats struct {
			Cluster struct{ Max uint64 } `json:"cluster_version"`
		}
	}
	out, err := exec.CommandContext(t.Context(), b.path, "version", "-o", "json").Output()
	if err == nil {
		err = json.Unmarshal(out, &report)
	}
	if err != nil {
		t.Fatalf("get the cluster version of %s: %v", r.Commit, err)
	}
	b.ClusterVersion = report.Formats.Cluster.Max // 0 in commits that do not report it
	return b
}

// forEachOldVersion runs a parallel subtest for each version that LOCKD_OLD selects.
func forEachOldVersion(t *testing.T, test func(t *testing.T, old binary)) {
	t.Helper()
	for _, r := range oldVersions(t) {
		t.Run(r.Version, func(t *testing.T) {
			t.Parallel()
			test(t, buildOld(t, r))
		})
	}
}
