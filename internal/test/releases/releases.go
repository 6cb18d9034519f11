package releases

import (
	_ "embed" // for go:embed
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/buildinfo"
)

//go:embed releases.txt
var list string

// Release describes a released version of lockd.
type Release struct {
	Version        string
	Commit         string
	ClusterVersion uint64 // highest cluster version that the release supports
	DataDir        string // name of its archive in lockd/testdata/datadirs, without the extension
}

// All returns the releases, oldest first. It fails the test if the list is empty or malformed.
func All(t testing.TB) []Release {
	t.Helper()
	var all []Release
	for line := range strings.Lines(list) {
		if strings.HasPrefix(line, "#") || strings.TrimSpace(line) == "" {
			continue
		}
		var r Release
		if _, err := fmt.Sscanln(line, &r.Version, &r.Commit, &r.ClusterVersion, &r.DataDir); err != nil {
			t.Fatalf("parse releases.txt: line %q: %v", line, err)
		}
		all = append(all, r)
	}
	if len(all) == 0 {
		t.Fatal("releases.txt lists no release")
	}
	return all
}

// Latest returns the newest release before the version of this source. It is the only one whose
// programs and nodes must keep working with the current build.
func Latest(t testing.TB) Release {
	t.Helper()
	all := slices.DeleteFunc(All(t), func(r Release) bool { return r.Version == buildinfo.Number })
	return all[len(all)-1]
}

// SkipUnlessSelected skips a test that builds an earlier version, unless LOCKD_OLD is set.
func SkipUnlessSelected(t testing.TB) {
	t.Helper()
	if os.Getenv("LOCKD_OLD") == "" {
		t.Skip("builds an earlier version; run make soak SUITE=upgrade, or set LOCKD_OLD=latest")
	}
}
