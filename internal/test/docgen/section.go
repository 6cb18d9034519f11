package docgen

import (
	"os"
	"strings"
	"testing"
)

// Rewrite reports whether generated sections should be updated instead of compared.
func Rewrite() bool { return os.Getenv("REWRITE") != "" }

// Check fails the test if a generated section of file differs from want. With REWRITE=1 it updates
// the section instead. The normalize functions are applied to both texts before the comparison, to
// remove details that vary between runs.
func Check(t testing.TB, file, section, want string, normalize ...func(string) string) {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	startMarker, endMarker := "<!-- generated: "+section+" -->\n\n", "\n<!-- end -->"
	before, rest, found := strings.Cut(string(data), startMarker)
	current, after, closed := strings.Cut(rest, endMarker)
	if !found || !closed {
		t.Fatalf("%s has no generated section %q", file, section)
	}
	if Rewrite() {
		if err := os.WriteFile(file, []byte(before+startMarker+want+endMarker+after), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	normalizedGot, normalizedWant := current, want
	for _, f := range normalize {
		normalizedGot, normalizedWant = f(normalizedGot), f(normalizedWant)
	}
	if normalizedGot != normalizedWant {
		t.Errorf("%s is out of date; run the test with REWRITE=1. Expected content:\n%s", file, want)
	}
}
