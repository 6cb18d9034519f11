package main

import (
	"testing"

	"github.com/lockd/lockd/internal/test/docgen"
)

// TestGuideQuotesPrograms checks that the manual shows the programs in this directory.
func TestGuideQuotesPrograms(t *testing.T) {
	docgen.CheckExcerpts(t, "../../docs/pools.md", "main.go", "main.py", "main.ts", "Main.java")
}
