package lint

import (
	"path"
	"regexp"
	"strings"
)

var (
	link      = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	notAnchor = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// Links reports Markdown links to a file, directory or heading that does not exist. It does not
// check external URLs.
func Links(t *Tree) []Finding {
	var findings []Finding
	for _, f := range t.Files {
		if path.Ext(f.Path) != ".md" {
			continue
		}
		fenced := false
		for i, line := range strings.Split(string(f.Data), "\n") {
			if strings.HasPrefix(line, "```") {
				fenced = !fenced
			}
			for _, m := range link.FindAllStringSubmatch(line, -1) {
				if !fenced && !strings.Contains(m[1], "://") && !t.linkExists(f, m[1]) {
					findings = append(
						findings,
						Finding{File: f.Path, Line: i + 1, Text: "links to " + m[1] + ", which does not exist"},
					)
				}
			}
		}
	}
	return findings
}

// linkExists reports whether the link target to, relative to the document from, exists.
func (t *Tree) linkExists(from *File, to string) bool {
	name, heading, _ := strings.Cut(to, "#")
	target := from
	if name != "" {
		name = path.Join(from.Dir(), name)
		if target = t.File(name); target == nil {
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
	for line := range strings.Lines(string(f.Data)) {
		title := strings.TrimLeft(line, "#")
		if title == line {
			continue
		}
		if title = notAnchor.ReplaceAllString(strings.ToLower(strings.TrimSpace(title)), ""); strings.ReplaceAll(
			title,
			" ",
			"-",
		) == anchor {
			return true
		}
	}
	return false
}
