package output

import (
	"io"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestEmptyList(t *testing.T) {
	for asJSON, want := range map[bool]string{true: "[]\n", false: ""} {
		var out strings.Builder
		p := &Printer{Stdout: &out, Stderr: io.Discard, JSON: asJSON}
		if err := p.NewList("name").Flush(); err != nil || out.String() != want {
			t.Errorf("JSON=%t: got %q (%v), want %q", asJSON, out.String(), err, want)
		}
	}
}

func TestTableTruncatesOnlyLowercaseColumns(t *testing.T) {
	const token = "903812345678001"
	name := "warehouse/europe/west/shelf-0001/" + strings.Repeat("x", 60) + "/bin-17"
	table := Table{Header: []string{"name", "TOKEN"}, Rows: [][]string{{name, token}, {"short", "1"}}}
	for width, wants := range map[int][]string{80: {token, "…", "/bin-17"}, 0: {name}} {
		var out strings.Builder
		if err := table.Write(&out, width); err != nil {
			t.Fatal(err)
		}
		for _, want := range wants {
			if !strings.Contains(out.String(), want) {
				t.Errorf("width %d: table does not contain %q:\n%s", width, want, &out)
			}
		}
		for line := range strings.SplitSeq(out.String(), "\n") {
			if n := utf8.RuneCountInString(line); width > 0 && n > width {
				t.Errorf("line has %d columns, want at most %d: %s", n, width, line)
			}
		}
	}
}
