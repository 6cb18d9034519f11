package lint

import (
	"path"
	"regexp"
	"strings"

	"github.com/lockd/lockd/internal/test/docgen"
)

var (
	linkPattern    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	nonAnchorChars = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// Links reports Markdown links to a file, directory or heading that does not exist. It does not
// check external URLs.
func Links(t *Tree) []Finding {
	var findings []Finding
	for _, f := range t.Files {
		if path.Ext(f.Path) != ".md" {
			continue
		}
		for i, line := range f.proseLines() {
			for _, m := range linkPattern.FindAllStringSubmatch(line, -1) {
				if !strings.Contains(m[1], "://") && !t.linkExists(f, m[1]) {
					findings = append(findings,
						Finding{File: f.Path, Line: i + 1, Text: "links to " + m[1] + ", which does not exist"})
				}
			}
		}
	}
	return findings
}

// proseLines returns the lines of a document. The lines of code blocks are empty.
func (f *File) proseLines() []string {
	lines := strings.Split(string(f.Data), "\n")
	for _, b := range docgen.Parse(string(f.Data)) {
		clear(lines[b.Line : b.EndLine-1])
	}
	return lines
}

// linkExists reports whether link, which is relative to the document doc, points to an existing
// target.
func (t *Tree) linkExists(doc *File, link string) bool {
	name, heading, _ := strings.Cut(link, "#")
	target := doc
	if name != "" {
		name = path.Join(doc.Dir(), name)
		target = t.File(name)
		if target == nil {
			return heading == "" && t.hasDir(name)
		}
	}
	return heading == "" || target.hasHeading(heading)
}

func (t *Tree) hasDir(name string) bool {
	for _, f := range t.Files {
		if strings.HasPrefix(f.Path, name+"/") {
			return true
		}
	}
	return false
}

// hasHeading reports whether the document has a heading with the given GitHub anchor.
func (f *File) hasHeading(anchor string) bool {
	for _, line := range f.proseLines() {
		title := strings.TrimLeft(line, "#")
		if title == line {
			continue
		}
		title = nonAnchorChars.ReplaceAllString(strings.ToLower(strings.TrimSpace(title)), "")
		if strings.ReplaceAll(title, " ", "-") == anchor {
			return true
		}
	}
	return false
}
