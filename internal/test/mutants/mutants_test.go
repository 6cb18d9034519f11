package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

// copySampleModule copies the sample module to a temporary directory and returns that directory. If
// mutantsText is not empty, it replaces the contents of the module's mutants.txt.
func copySampleModule(t *testing.T, mutantsText string) string {
	t.Helper()
	root := t.TempDir()
	if err := os.CopyFS(root, os.DirFS("testdata/toy")); err != nil {
		t.Fatal(err)
	}
	if mutantsText != "" {
		if err := os.WriteFile(filepath.Join(root, "mutants.txt"), []byte(mutantsText), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestOldTextMatchesWrappedSource(t *testing.T) {
	tier.Full(t)
	const old = "f(a, T{b}) && c"
	for source, want := range map[string]bool{
		"f(a, T{b}) && c":                         true,
		"f(\n\ta,\n\tT{\n\t\tb,\n\t},\n) &&\n\tc": true,
		"f(a, T{b}) || c":                         false,
		"f(a, T{b})&& c":                          false,
	} {
		if got := oldTextPattern(old).MatchString(source); got != want {
			t.Errorf("%q matches %q: got %t, want %t", old, source, got, want)
		}
	}
}

func TestAllCaught(t *testing.T) {
	tier.Full(t)
	var out strings.Builder
	if err := run(t.Context(), []string{"testdata/toy"}, &out); err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	for _, want := range []string{"3 mutants, 3 caught", "starts-at-one", "panics", "needs-seeds", "clean"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("output does not contain %q:\n%s", want, &out)
		}
	}
}

const entryHeader = "mutant: m\nin: sum.go Sum\n"

func TestUncaughtOutcomes(t *testing.T) {
	tier.Full(t)
	const change = "old: sum += n\nnew: sum -= n"
	for _, c := range []struct {
		name        string
		mutantsText string
		want        outcome
	}{
		{"survives", "test: go test . -run TestSum\nold: return sum\nnew: return sum + 0\n", survived},
		{"too few seeds", "test: go test . -run TestSeeds\nseeds: 6\n" + change, survived},
		{"does not compile", "test: go test . -run TestSum\n" + change + "; sum += m\n", buildFailed},
		{"hangs", "test: go test . -run TestSum -timeout=1s\n" + change + "; select {}\n", hung},
		{"no such test", "test: go test . -run TestGone\n" + change, noTestMatched},
		{"no such flag", "test: go test . -gone\n" + change, baselineFailed},
		{"fails anyway", "test: go test . -run TestAlwaysFails\n" + change, baselineFailed},
	} {
		t.Run(c.name, func(t *testing.T) {
			var out strings.Builder
			err := run(t.Context(), []string{copySampleModule(t, entryHeader+c.mutantsText)}, &out)
			if (err == nil) != (c.want == caught) {
				t.Errorf("got error %v, want an error unless the mutant is caught", err)
			}
			if !strings.Contains("\n"+out.String(), "\n"+string(c.want)+" ") {
				t.Errorf("want outcome %s, got:\n%s", c.want, &out)
			}
		})
	}
}

func TestLongFailureIsPrintedInFull(t *testing.T) {
	tier.Full(t)
	var out strings.Builder
	output := "the cause\n" + strings.Repeat("a log line\n", 1000)
	(&runner{out: &out}).print(mutant{}, result{outcome: baselineFailed, output: output})
	if !strings.HasSuffix(out.String(), output) {
		t.Errorf("printed %d bytes, want all %d bytes of the test's output", out.Len(), len(output))
	}
}

func TestInvalidMutantsFiles(t *testing.T) {
	tier.Full(t)
	const entryBody = "test: go test .\nold: sum += n\nnew:\n"
	for _, c := range []struct{ name, mutantsText, want string }{
		{"old text not found", entryHeader + "test: go test .\nold: sum -= n\n", "occurs 0 times in sum.go Sum"},
		{"in another function", "mutant: m\nin: sum.go Product\n" + entryBody, "occurs 0 times in sum.go Product"},
		{"twice", entryHeader + "test: go test .\nold: }\n", "occurs 2 times in sum.go Sum"},
		{"missing function", "mutant: m\nin: sum.go List.Sum\n" + entryBody, "has no function List.Sum"},
		{"missing file", "mutant: m\nin: gone.go\n" + entryBody, "gone.go"},
		{"test file", "mutant: m\nin: sum_test.go\n" + entryBody, "mutates a test file"},
		{"no change", entryHeader + "test: go test .\nold: sum += n\nnew: sum += n\n", "old and new are identical"},
		{"no old", entryHeader + "test: go test .\nnew: sum += n\n", `"in" and "old" are required`},
		{"no go test", entryHeader + strings.Replace(entryBody, "go test", "rm -r", 1), "test must start with go test"},
		{"open quote", entryHeader + strings.Replace(entryBody, "test .", "test . -run 'x", 1), "unterminated quote"},
		{"bad seeds", entryHeader + "seeds: few\n" + entryBody, "mutants.txt:3: mutant m"},
		{"unknown key", entryHeader + "hunk: 1\n" + entryBody, `unknown key "hunk"`},
		{"no key", entryHeader + "nothing\n" + entryBody, "want key: value"},
		{"no mutant", "in: sum.go\n", "appears before the first mutant"},
		{
			"same name", entryHeader + entryBody + "\n" + entryHeader + entryBody,
			"mutants.txt:7: mutant m is already defined at",
		},
		{"nothing", "# nothing\n", "the flags select none of the 0 mutants"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := run(t.Context(), []string{"-list", copySampleModule(t, c.mutantsText)}, &strings.Builder{})
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got error %v, want it to contain %q", err, c.want)
			}
		})
	}
}

// TestPartFlag checks that the parts selected by -part together cover every mutant exactly once.
func TestPartFlag(t *testing.T) {
	tier.Full(t)
	list := func(args ...string) string {
		t.Helper()
		var out strings.Builder
		if err := run(t.Context(), append(args, "-list", "testdata/toy"), &out); err != nil {
			t.Fatal(err)
		}
		return out.String()
	}
	all := list()
	if got := strings.Count(all, "\n"); got != 3 {
		t.Fatalf("listed %d mutants, want 3:\n%s", got, all)
	}
	first, second := list("-part", "0/2"), list("-part", "1/2")
	lines := strings.SplitAfter(all, "\n")
	if first != lines[0]+lines[2] || second != lines[1] {
		t.Errorf("-part 0/2 and -part 1/2 must list alternate mutants, got:\n%sand\n%s", first, second)
	}
	if got := list("-only", "panics"); got != lines[1] {
		t.Errorf("-only panics: want only that mutant, got:\n%s", got)
	}
	for _, part := range []string{"2/2", "-1/2", "0/0", "x", "1"} {
		if err := run(t.Context(), []string{"-part", part, "testdata/toy"}, &strings.Builder{}); err == nil {
			t.Errorf("-part %s succeeded, want an error", part)
		}
	}
	if err := run(t.Context(), []string{"-only", "gone", "testdata/toy"}, &strings.Builder{}); err == nil {
		t.Error("-only with an unknown mutant succeeded, want an error")
	}
}

func TestTableFlag(t *testing.T) {
	tier.Full(t)
	var out strings.Builder
	if err := run(t.Context(), []string{"-list", "-table", ".", "testdata/toy"}, &out); err != nil ||
		strings.Count(out.String(), "\n") != 3 {
		t.Errorf("%v: %s", err, &out)
	}
	if err := run(t.Context(), []string{"-list", "-table", "gone", "testdata/toy"}, &out); err == nil {
		t.Error("-table with an unknown directory succeeded, want an error")
	}
}

func TestOldTextExcludesFollowingLineBreak(t *testing.T) {
	tier.Full(t)
	const old = "if a {"
	if got := oldTextPattern(old).FindString("if a {\n\treturn\n}"); got != old {
		t.Errorf("matched %q, want %q", got, old)
	}
}
