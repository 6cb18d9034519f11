package lint_test

import (
	"cmp"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/docgen"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestTestingPageQuotesExamples checks that the page shows the tests in examples/testing.
func TestTestingPageQuotesExamples(t *testing.T) {
	tier.System(t)
	const page = "docs/testing-your-application.md"
	files := map[string]string{
		"go": "job_test.go", "python": "test_job.py", "ts": "job.test.ts", "java": "JobTest.java",
	}
	for _, b := range docgen.Examples(t, "../../../"+page) {
		file := files[b.Language]
		example := readFromRoot(t, "examples/testing/"+file)
		if strings.HasSuffix(file, ".java") {
			example = example[strings.LastIndex(example, ";\n\n@")+len(";\n\n"):] // omit the imports
		}
		if b.Text != example {
			t.Errorf("%s:%d: the block differs from examples/testing/%s", page, b.Line, file)
		}
	}
}

func readFromRoot(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile("../../../" + file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestReadmeFiguresMatchBenchmarks checks that each row of the README's performance table repeats
// the figures of one row in the page that it links to.
func TestReadmeFiguresMatchBenchmarks(t *testing.T) {
	tier.System(t)
	rows := func(file string) (rows [][3]string) {
		// A row has a label, followed by cells that start with the figures of lockd and a
		// reference. The reference is etcd, unless the cell names another one.
		pattern := regexp.MustCompile(`(?m)^\|[^|]+\| ([0-9][0-9.,]*)[^|]*\| (?:([^|:]+): )?([0-9][0-9.,]*)`)
		for _, match := range pattern.FindAllStringSubmatch(readFromRoot(t, file), -1) {
			rows = append(rows, [3]string{match[1], cmp.Or(match[2], "etcd"), match[3]})
		}
		return rows
	}
	headlines, measured := rows("README.md"), rows("docs/benchmarks.md")
	if len(headlines) == 0 {
		t.Fatal("README.md has no performance table")
	}
	for _, row := range headlines {
		if !slices.Contains(measured, row) {
			t.Errorf("docs/benchmarks.md has no row with %s for lockd and %s for %s", row[0], row[2], row[1])
		}
	}
}
