package docgen

import (
	"os"
	"strings"
	"testing"
)

// Rewrite reports whether generated texts are to be written instead of compared.
func Rewrite() bool { return os.Getenv("REWRITE") != "" }

// Check requires that the generated part of a document says what the code says, or writes it with REWRITE=1. The texts are compared as the
// functions return them, so that a part may hold what differs from run to run.
func Check(t testing.TB, file, part, want string, steady ...func(string) string) {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	begin, end := "<!-- generated: "+part+" -->\n\n", "\n<!-- end -->"
	before, rest, found := strings.Cut(string(data), begin)
	have, after, closed := strings.Cut(rest, end)
	if !found || !closed {
		t.Fatalf("%s has no place for %s", file, part)
	}
	if Rewrite() {
		if err := os.WriteFile(file, []byte(before+begin+want+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	says, should := have, want
	for _, f := range steady {
		says, should = f(says), f(should)
	}
	if says != should {
		t.Errorf("%s does not say what the code says; run the test with REWRITE=1. It would write\n%s", file, want)
	}
}
