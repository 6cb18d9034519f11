package lint

import (
	"bytes"
	"path"
	"regexp"
	"strings"
)

// forbiddenPatterns lists text that must not appear in the repository. The patterns use character
// classes so that they do not match their own source.
var forbiddenPatterns = []struct {
	pattern *regexp.Regexp
	reason  string
}{
	{regexp.MustCompile(`\b(TOD[O]|FIXM[E]|XX[X])\b`), "finish the work, or document the limitation"},
	{regexp.MustCompile(`(?i)\bissue #?\d{1,2}\b`), "issue number; state the reason instead"},
}

// ForbiddenText reports unfinished-work markers and issue numbers.
func ForbiddenText(t *Tree) []Finding {
	var findings []Finding
	for _, f := range t.Files {
		if path.Base(f.Path) == "go.sum" {
			continue
		}
		for i, line := range bytes.Split(f.Data, []byte("\n")) {
			for _, w := range forbiddenPatterns {
				if m := w.pattern.Find(line); m != nil {
					findings = append(findings,
						Finding{File: f.Path, Line: i + 1, Text: "contains " + quote(m) + ": " + w.reason})
				}
			}
		}
	}
	return findings
}

func quote(b []byte) string { return `"` + strings.TrimSpace(string(b)) + `"` }

var citationPattern = regexp.MustCompile(`(https?://\S*)|[\w./-]*\w\.md\b`)

// Citations reports references to Markdown files that do not exist. It searches documents and Go
// source. A file name may be relative to the repository root, to docs/ or to the file that contains
// the reference. URLs are not checked.
func Citations(t *Tree) []Finding {
	var findings []Finding
	for _, f := range t.Files {
		if f.Syntax == nil && path.Ext(f.Path) != ".md" {
			continue
		}
		for i, line := range bytes.Split(f.Data, []byte("\n")) {
			for _, m := range citationPattern.FindAll(line, -1) {
				if name := string(m); !strings.Contains(name, "://") && !t.citationExists(f, name) {
					findings = append(findings,
						Finding{File: f.Path, Line: i + 1, Text: "cites " + name + ", which does not exist"})
				}
			}
		}
	}
	return findings
}

func (t *Tree) citationExists(f *File, name string) bool {
	for _, dir := range []string{"", "docs", f.Dir()} {
		if t.File(path.Join(dir, name)) != nil {
			return true
		}
	}
	return false
}
