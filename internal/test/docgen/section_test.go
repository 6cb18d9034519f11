package docgen_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/docgen"
)

// recorder takes the failures of Check instead of the test.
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
	failures := func(want string, steady ...func(string) string) int {
		r := &recorder{TB: t}
		docgen.Check(r, file, "limits", want, steady...)
		return r.failures
	}
	number := func(s string) string { return strings.TrimRight(s, "0123456789\n") }
	if failures("old 1\n") != 0 || failures("new\n") != 1 || failures("old 2\n", number) != 0 {
		t.Error("an equal text differs, or another one does not")
	}
	t.Setenv("REWRITE", "1")
	docgen.Check(t, file, "limits", "new\n")
	if got, err := os.ReadFile(file); err != nil || string(got) != strings.Replace(text, "old 1", "new", 1) {
		t.Errorf("written was %q, %v", got, err)
	}
}
