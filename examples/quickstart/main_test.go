package main

import (
	"os"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/docgen"
	"github.com/lockd/lockd/internal/test/testcluster"
)

func TestRun(t *testing.T) {
	cluster := testcluster.Start(t, 1)
	t.Setenv("LOCKD_ENDPOINTS", cluster.Endpoints()[0])
	if err := run(); err != nil {
		t.Fatal(err)
	}
}

// TestReadmeMatchesPrograms checks that the first README code block in each language equals the
// program in this directory, without its first line.
func TestReadmeMatchesPrograms(t *testing.T) {
	files := map[string]string{"go": "main.go", "python": "main.py", "ts": "main.ts", "java": "Main.java"}
	for language, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		_, want, _ := strings.Cut(string(source), "\n")
		want = strings.TrimLeft(want, "\n")
		if got := docgen.Blocks(t, "../../README.md", language)[0]; got != want {
			t.Errorf("the README differs from %s\ngot:\n%s\nwant:\n%s", file, got, want)
		}
	}
}
