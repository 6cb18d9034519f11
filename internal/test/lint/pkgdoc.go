package lint

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// PackageDocs reports packages that do not have exactly one package comment. In a library, that
// comment must be in doc.go.
func PackageDocs(t *Tree) []Finding {
	packages := make(map[string][]*File) // keyed by directory
	for _, f := range t.Files {
		if f.Syntax != nil && !f.IsTest() {
			packages[f.Dir()] = append(packages[f.Dir()], f)
		}
	}
	var findings []Finding
	for _, dir := range slices.Sorted(maps.Keys(packages)) {
		var documented int
		for _, f := range packages[dir] {
			if f.Syntax.Doc == nil {
				continue
			}
			documented++
			findings = append(findings, checkPackageDoc(t, f)...)
		}
		if documented != 1 {
			findings = append(findings,
				Finding{File: dir, Text: fmt.Sprintf("%d package comments; write one", documented)})
		}
	}
	return findings
}

func checkPackageDoc(t *Tree, f *File) []Finding {
	if f.Syntax.Name.Name == "main" {
		return nil
	}
	var findings []Finding
	if path.Base(f.Path) != "doc.go" {
		findings = append(findings, t.finding(f.Syntax.Doc, "the package comment must be in doc.go"))
	}
	if prefix := "Package " + f.Syntax.Name.Name + " "; !strings.HasPrefix(f.Syntax.Doc.Text(), prefix) {
		findings = append(findings, t.finding(f.Syntax.Doc, "the package comment must start with %q", prefix))
	}
	return findings
}
