package main

import (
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
	for _, page := range []string{"README.md", "client/go/README.md", "client/java/README.md"} {
		docgen.CheckExcerpts(t, "../../"+page, "main.go", "Main.java")
	}
}
