package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/help"
)

func TestManPagesHaveTheWordsOfTheHelp(t *testing.T) {
	t.Setenv("LOCKD_ENDPOINTS", "127.0.0.9:1")
	dir := filepath.Join(t.TempDir(), "man", "man1")
	if _, errs, code := runHere(t, "man", dir); code != 0 {
		t.Fatalf("code %d, %s", code, errs)
	}
	unescape := strings.NewReplacer(`\e`, `\`, `\-`, "-", `\(aq`, "'", `\(ga`, "`", `\(ti`, "~", `\(ha`, "^")
	app := newProgram(nil, io.Discard, io.Discard).app()
	for _, path := range append(paths(app.Commands), nil) {
		name := strings.Join(append([]string{"lockd"}, path...), "-")
		page, err := os.ReadFile(filepath.Join(dir, name+".1"))
		if hidden := name == "lockd-complete"; hidden != (err != nil) {
			t.Fatalf("%v: hidden: %t, reading its page: %v", path, hidden, err)
		} else if hidden {
			continue
		}
		if strings.Contains(string(page), "127.0.0.9") {
			t.Errorf("the page of %v shows the environment", path)
		}
		helpText, _, _ := runHere(t, append([]string{"help"}, path...)...)
		text := unescape.Replace(string(page))
		for word := range strings.FieldsSeq(strings.TrimSuffix(helpText, help.Footer+"\n")) {
			if !strings.HasSuffix(word, ":") && !strings.Contains(text, word) {
				t.Errorf("the page of %v lacks %q", path, word)
			}
		}
	}
}
