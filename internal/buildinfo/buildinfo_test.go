package buildinfo

import (
	"runtime/debug"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestEveryKindOfBuildReportsNumber(t *testing.T) {
	const (
		release  = "v" + Number
		commit   = "0123456789abcdef0123456789abcdef01234567"
		short    = "0123456789ab"
		pseudo   = "v0.0.0-20260102030405-" + short
		afterTag = "v1.2.4-0.20260102030405-" + short
		atCommit = release + "+" + short
	)
	date := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	unstamped := func(version string) *debug.BuildInfo {
		return &debug.BuildInfo{Main: debug.Module{Path: modulePath, Version: version}}
	}
	stamped := func(version, modified string, deps ...*debug.Module) *debug.BuildInfo {
		b := unstamped(version)
		b.Deps, b.Settings = deps, []debug.BuildSetting{
			{Key: "vcs.revision", Value: commit},
			{Key: "vcs.time", Value: date.Format(time.RFC3339)},
			{Key: "vcs.modified", Value: modified},
		}
		return b
	}
	embedded := func(version string, replace *debug.Module) *debug.BuildInfo {
		b := stamped("v7.0.0+dirty", "true", &debug.Module{Path: modulePath, Version: version, Replace: replace})
		b.Main.Path = "example.org/app"
		return b
	}
	for name, c := range map[string]struct {
		build *debug.BuildInfo
		want  Info
	}{
		"release":             {stamped(release, "false"), Info{release, commit, date}},
		"modified release":    {stamped(release+"+dirty", "true"), Info{atCommit + ".dirty", commit, date}},
		"checkout":            {stamped(pseudo, "false"), Info{atCommit, commit, date}},
		"no module version":   {stamped("(devel)", "false"), Info{atCommit, commit, date}},
		"wrong tag":           {stamped("v0.0.1", "false"), Info{atCommit, commit, date}},
		"install at tag":      {unstamped(release), Info{Version: release}},
		"install at commit":   {unstamped(pseudo), Info{Version: atCommit, Commit: short}},
		"install after a tag": {unstamped(afterTag), Info{Version: atCommit, Commit: short}},
		"no stamping":         {unstamped("(devel)"), Info{Version: release + "+devel"}},
		"no information":      {&debug.BuildInfo{}, Info{Version: release + "+devel"}},
		"embedded release":    {embedded(release, nil), Info{Version: release}},
		"embedded commit":     {embedded(pseudo, nil), Info{Version: atCommit, Commit: short}},
		"embedded directory":  {embedded(release, &debug.Module{Path: "../lockd"}), Info{Version: release + "+devel"}},
	} {
		if diff := cmp.Diff(c.want, describe(c.build)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}
