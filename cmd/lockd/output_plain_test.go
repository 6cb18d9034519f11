package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

// Text that other people chose cannot steer the terminal of who looks at it.
func TestTextOfOthersIsPlain(t *testing.T) {
	const theirs = "a\x1b[2Jb\rc\u009bd\u202ee"
	var out, errs strings.Builder
	c := &cmdContext{program: newProgram(nil, &out, &errs)}
	l := c.NewList("CLIENT")
	if err := errors.Join(l.Add(nil, theirs), l.Flush()); err != nil {
		t.Fatal(err)
	}
	c.Infof("held by %s", theirs)
	if code := c.reportError(errors.New(theirs + "\nnext")); code != exit.Failure {
		t.Errorf("code %d", code)
	}
	if want := "CLIENT\na [2Jb c d e\n"; out.String() != want {
		t.Errorf("a table shows %q, want %q", out.String(), want)
	}
	if want := "lockd: held by a [2Jb c d e\nlockd: a [2Jb c d e\n       next\n"; errs.String() != want {
		t.Errorf("messages show %q, want %q", errs.String(), want)
	}
}
