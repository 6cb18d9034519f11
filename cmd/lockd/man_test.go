package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestManPagesHaveTheWordsOfTheHelp(t *testing.T) {
	t.Setenv("LOCKD_ENDPOINTS", "127.0.0.9:1")
	dir := filepath.Join(t.TempDir(), "man", "man1")
	if _, errs, code := runHere(t, "man", dir); code != 0 {
		t.Fatalf("code %d, %s", code, errs)
	}
	app := (&program{out: io.Discard, err: io.Discard}).app()
	for _, path := range append(paths(app.Commands), nil) {
		page, err := os.ReadFile(filepath.Join(dir, manName(path)+".1"))
		if hidden := manName(path) == "lockd-complete"; hidden != (err != nil) {
			t.Fatalf("%v: hidden: %t, reading its page: %v", path, hidden, err)
		} else if hidden {
			continue
		}
		if strings.Contains(string(page), "127.0.0.9") {
			t.Errorf("the page of %v shows the environment", path)
		}
		help, _, _ := runHere(t, append([]string{"help"}, path...)...)
		for word := range strings.FieldsSeq(strings.TrimSuffix(help, everyCommand+"\n")) {
			if !strings.HasSuffix(word, ":") && !strings.Contains(string(page), strings.TrimPrefix(roff(word), `\&`)) {
				t.Errorf("the page of %v lacks %q", path, word)
			}
		}
	}
}

func TestRoffEscapes(t *testing.T) {
	got := roff("./a --b \\\n.c\n'd'")
	if want := `\&./a \-\-b \e` + "\n" + `\&.c` + "\n" + `\(aqd\(aq`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
