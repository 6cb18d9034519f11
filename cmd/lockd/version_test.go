package main

import (
	"regexp"
	"testing"

	"github.com/lockd/lockd/internal/buildinfo"
)

func TestVersionText(t *testing.T) {
	want := regexp.MustCompile(`^lockd v` + regexp.QuoteMeta(buildinfo.Number) +
		`(\+\S+)? \(.+\) commit \w+, formats 1\S*/1-\d+/1\S*\n$`)
	if stdout, stderr, _ := runInProcess(t, "--version"); !want.MatchString(stdout) {
		t.Errorf("got %q, want a match for %s; stderr: %s", stdout, want, stderr)
	}
}
