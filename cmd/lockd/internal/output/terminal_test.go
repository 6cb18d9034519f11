package output

import (
	"os"
	"path/filepath"
	"testing"
)

func TestFileIsNotATerminal(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if IsTerminal(f) || UseColor(f) || OpenKeyboard(f) != nil {
		t.Error("a regular file is treated as a terminal")
	}
}
