package main

import (
	"regexp"
	"runtime/debug"
	"testing"
)

func TestDescribeBuild(t *testing.T) {
	const commit = "0123456789abcdef0123456789abcdef01234567"
	for _, c := range []struct{ module, revision, version, commit string }{
		{"v1.2.3", commit, "v1.2.3", commit},
		{"v1.2.3", "", "v1.2.3", ""},
		{"v0.0.0-20260102030405-0123456789ab", "", "v0.0.0-20260102030405-0123456789ab", commit[:12]},
		{"v1.2.4-0.20260102030405-0123456789ab", "", "v1.2.4-0.20260102030405-0123456789ab", commit[:12]},
		{"(devel)", commit, "devel-0123456789ab", commit},
		{"", "", "devel", ""},
	} {
		got := describeBuild(&debug.BuildInfo{
			Main: debug.Module{
				Version: c.module,
			},
			Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: c.revision}},
		})
		if got.Version != c.version || got.Commit != c.commit {
			t.Errorf("%+v: got version %q and commit %q, want those of the test case", c, got.Version, got.Commit)
		}
	}
}

func TestVersionText(t *testing.T) {
	want := regexp.MustCompile(`^lockd \S+ \(.+\) commit \w+, formats 1\S*/1-\d+/1\S*\n$`)
	if stdout, stderr, _ := runInProcess(t, "--version"); !want.MatchString(stdout) {
		t.Errorf("got %q, want a match for %s; stderr: %s", stdout, want, stderr)
	}
}
