package client_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/docgen"
)

// TestReadmeQuotesExamples checks that each marked block of the README is an excerpt of an example
// that a test runs. The line "// ..." stands for omitted lines.
func TestReadmeQuotesExamples(t *testing.T) {
	files, err := filepath.Glob("../../examples/*/*.go")
	if err != nil {
		t.Fatal(err)
	}
	var sources []string
	for _, file := range append(files, "example_test.go", "readme_test.go") {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		sources = append(sources, strings.ReplaceAll(string(source), "\t", ""))
	}
	for _, block := range docgen.Examples(t, "README.md") {
		pattern := regexp.QuoteMeta(strings.ReplaceAll(block.Text, "\t", ""))
		pattern = strings.ReplaceAll(pattern, regexp.QuoteMeta("// ...\n"), `(.*\n)+`)
		if !slices.ContainsFunc(sources, regexp.MustCompile("(?m)^"+pattern).MatchString) {
			t.Errorf("README.md:%d: no example contains this block", block.Line)
		}
	}
}

func ExampleError_holder() {
	c, stop := startExampleNode()
	defer stop()
	ctx := context.Background()
	if _, err := c.Lock(ctx, "jobs/nightly"); err != nil {
		fmt.Println(err)
	}

	_, err := c.TryLock(ctx, "jobs/nightly")
	if e, ok := errors.AsType[*client.Error](err); ok && errors.Is(err, client.ErrNotAcquired) {
		fmt.Println("already running on", e.Holder)
	}
	// Output: already running on worker-1
}
