package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/help"
)

func TestManPagesMatchHelp(t *testing.T) {
	t.Setenv("LOCKD_ENDPOINTS", "127.0.0.9:1")
	dir := filepath.Join(t.TempDir(), "man", "man1")
	if _, stderr, code := runInProcess(t, "man", dir); code != 0 {
		t.Fatalf("got exit code %d (want 0), stderr: %s", code, stderr)
	}
	unescape := strings.NewReplacer(`\e`, `\`, `\-`, "-", `\(aq`, "'", `\(ga`, "`", `\(ti`, "~", `\(ha`, "^")
	app := newProgram(nil, io.Discard, io.Discard).App()
	for _, path := range append(commandPaths(app.Commands), nil) {
		name := strings.Join(append([]string{"lockd"}, path...), "-")
		page, err := os.ReadFile(filepath.Join(dir, name+".1"))
		if hidden := name == "lockd-complete" || name == "lockd-kubernetes-secrets"; hidden != (err != nil) {
			t.Fatalf("%v: hidden = %t, but reading the page returned error %v", path, hidden, err)
		} else if hidden {
			continue
		}
		if strings.Contains(string(page), "127.0.0.9") {
			t.Errorf("man page for %v contains a value from the environment", path)
		}
		helpText, _, _ := runInProcess(t, append([]string{"help"}, path...)...)
		text := unescape.Replace(string(page))
		for word := range strings.FieldsSeq(strings.TrimSuffix(helpText, help.Footer+"\n")) {
			if !strings.HasSuffix(word, ":") && !strings.Contains(text, word) {
				t.Errorf("man page for %v does not contain %q", path, word)
			}
		}
	}
}
