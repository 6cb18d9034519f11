package docgen_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/docgen"
)

// recorder counts the failures that Check reports, without failing the test.
type recorder struct {
	testing.TB
	failures int
}

func (r *recorder) Errorf(string, ...any) { r.failures++ }

func TestCheck(t *testing.T) {
	t.Setenv("REWRITE", "")
	file := filepath.Join(t.TempDir(), "document")
	const text = "before\n\n<!-- generated: limits -->\n\nold 1\n\n<!-- end -->\n\nafter\n"
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	countFailures := func(want string, normalize ...func(string) string) int {
		r := &recorder{TB: t}
		docgen.Check(r, file, "limits", want, normalize...)
		return r.failures
	}
	trimNumber := func(s string) string { return strings.TrimRight(s, "0123456789\n") }
	if countFailures("old 1\n") != 0 || countFailures("new\n") != 1 || countFailures("old 2\n", trimNumber) != 0 {
		t.Error("Check must fail if and only if the normalized texts differ")
	}
	t.Setenv("REWRITE", "1")
	docgen.Check(t, file, "limits", "new\n")
	if got, err := os.ReadFile(file); err != nil || string(got) != strings.Replace(text, "old 1", "new", 1) {
		t.Errorf("after rewrite, file = %q, %v; want the new section", got, err)
	}
}
