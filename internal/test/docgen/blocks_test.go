package docgen_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/test/docgen"
)

func TestExamplesSelectsBlocksByMark(t *testing.T) {
	const page = `~~~sh
unmarked
~~~
<!-- test: TestExamples -->
~~~sh
another test
~~~
1. A step
   <!-- test: TestExamplesSelectsBlocksByMark -->
   ~~~yaml
   a:
     b: c
   ~~~
<!-- test: TestExamplesSelectsBlocksByMark/subtest -->
~~~sh
a subtest
~~~
`
	file := filepath.Join(t.TempDir(), "page")
	if err := os.WriteFile(file, []byte(strings.ReplaceAll(page, "~", "`")), 0o600); err != nil {
		t.Fatal(err)
	}
	want := []docgen.Block{{Line: 10, EndLine: 13, Language: "yaml", Text: "a:\n  b: c\n", Test: t.Name()}}
	if diff := cmp.Diff(want, docgen.Examples(t, file)); diff != "" {
		t.Errorf("blocks (-want +got):\n%s", diff)
	}
	t.Run("subtest", func(t *testing.T) {
		if got := docgen.Examples(t, file); len(got) != 2 {
			t.Errorf("got %v, want the blocks of the test and the subtest", got)
		}
	})
}

func TestStepsSplitsAtPrompts(t *testing.T) {
	b := docgen.Block{Language: "console", Text: "$ echo \\\n'a $ b'\na $ b\n$ true\n"}
	want := []docgen.Step{{Text: "echo 'a $ b'\n", Output: "a $ b\n"}, {Text: "true\n"}}
	if diff := cmp.Diff(want, b.Steps()); diff != "" {
		t.Errorf("steps (-want +got):\n%s", diff)
	}
}

func TestIsExcerptOf(t *testing.T) {
	const source = "\tlock()\n\twork()\n\tdefer unlock()\n"
	for text, want := range map[string]bool{
		"lock()\nwork()\n":                 true,
		"lock()\n// ...\ndefer unlock()\n": true,
		"lock()\ndefer unlock()\n":         false,
		"unlock()\n":                       false,
	} {
		if got := (docgen.Block{Text: text}).IsExcerptOf(source); got != want {
			t.Errorf("block %q: got %t, want %t", text, got, want)
		}
	}
}
