package examples_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestExamplesHandleSIGTERM checks that every example that acquires a lock handles SIGTERM. Without
// a handler, the signal kills the process and its locks stay held for a full TTL.
func TestExamplesHandleSIGTERM(t *testing.T) {
	acquires := regexp.MustCompile(`(?i)\.\w*(lock|lease|campaign|election)\(`)
	files, err := filepath.Glob("*/main.*")
	if err != nil || len(files) == 0 {
		t.Fatalf("found %d examples: %v", len(files), err)
	}
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if acquires.Match(source) && !strings.Contains(string(source), "SIGTERM") {
			t.Errorf("%s does not handle SIGTERM", file)
		}
	}
}
