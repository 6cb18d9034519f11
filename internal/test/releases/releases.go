package releases

import (
	_ "embed" // for go:embed
	"fmt"
	"strings"
	"testing"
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
