package main

import (
	"os"
	"testing"

	"github.com/lockd/lockd/internal/test/docgen"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestRun(t *testing.T) {
	tier.System(t)
	cluster := testcluster.Start(t, 1)
	t.Setenv("LOCKD_ENDPOINTS", cluster.Endpoints()[0])
	if err := run(); err != nil {
		t.Fatal(err)
	}
}

// TestReadmesQuotePrograms checks that the marked code blocks are excerpts of the programs in this
// directory.
func TestReadmesQuotePrograms(t *testing.T) {
	tier.System(t)
	for page, file := range map[string]string{
		"README.md": "main.go", "client/go/README.md": "main.go", "client/java/README.md": "Main.java",
	} {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, b := range docgen.Examples(t, "../../"+page) {
			if !b.IsExcerptOf(string(source)) {
				t.Errorf("%s:%d: the block is not part of %s", page, b.Line, file)
			}
		}
	}
}
