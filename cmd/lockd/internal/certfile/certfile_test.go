package certfile

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

func TestWriteAllRollsBackAfterFailedWrite(t *testing.T) {
	dir := t.TempDir()
	old := filepath.Join(dir, "old")
	if err := os.WriteFile(old, []byte("original"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := WriteAll([]File{
		{Path: old, Data: []byte("replaced"), Replace: true},
		{Path: filepath.Join(dir, "new")},
		{Path: filepath.Join(dir, "new", "below-a-file")},
	})
	if err == nil {
		t.Error("WriteAll succeeded, want an error")
	}
	if got, err := os.ReadFile(old); err != nil || string(got) != "original" {
		t.Errorf("existing file contains %q (%v), want %q", got, err, "original")
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("directory contains %v (%v), want only the existing file", entries, err)
	}
}

func TestJSONOmitsContent(t *testing.T) {
	got, err := json.Marshal(File{Path: "a.key", Kind: "private key", Secret: true, Data: []byte("key"), Replace: true})
	if want := `{"file":"a.key","kind":"private key","secret":true}`; err != nil || string(got) != want {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
}
