package lint

import (
	"fmt"
	"path"
	"regexp"
	"strings"
	"unicode/utf8"
)

const (
	maxCommentColumn = 100
	tabWidth         = 4

	// maxCoreLines keeps raft.Core small enough to review in a day.
	maxCoreLines = 4000
)

// unwrappable matches a directive, a line of a code block, or a line that contains only a URL.
var unwrappable = regexp.MustCompile(`^//([a-z]+:|\t| https?://\S+$)`)

// CommentWidth reports comment lines that extend past maxCommentColumn. Directives and code blocks
// are exempt. The lll linter checks all other lines.
func CommentWidth(t *Tree) []Finding {
	var findings []Finding
	for _, f := range t.Files {
		if f.Syntax == nil {
			continue
		}
		lines := strings.Split(strings.ReplaceAll(string(f.Data), "\t", strings.Repeat(" ", tabWidth)), "\n")
		for _, group := range f.Syntax.Comments {
			for _, c := range group.List {
				line := lines[t.fset.Position(c.Pos()).Line-1]
				if !strings.HasPrefix(strings.TrimSpace(line), "//") || unwrappable.MatchString(c.Text) {
					continue
				}
				if n := utf8.RuneCountInString(line); n > maxCommentColumn {
					findings = append(findings,
						t.finding(c, "comment ends at column %d; the maximum is %d", n, maxCommentColumn))
				}
			}
		}
	}
	return findings
}

// CoreLength reports a finding if the source of raft.Core exceeds maxCoreLines. That source
// consists of the files in raft/ that are not part of raft.Node.
func CoreLength(t *Tree) []Finding {
	var lines int
	for _, f := range t.Files {
		if f.Syntax != nil && f.Dir() == "raft" && !f.IsTest() && !isRaftNodeFile(f.Path) {
			lines += f.Lines()
		}
	}
	if lines <= maxCoreLines {
		return nil
	}
	return []Finding{{File: "raft", Text: fmt.Sprintf("the core has %d lines; the maximum is %d", lines, maxCoreLines)}}
}

// isRaftNodeFile reports whether a file of package raft is part of raft.Node, which may use
// goroutines and clocks. deprecated.go counts as such a file, because some of its aliases refer to
// declarations in those files.
func isRaftNodeFile(name string) bool {
	base := path.Base(name)
	return strings.HasPrefix(base, "node") || base == "deprecated.go"
}
