package docgen

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// Requirement is the permission that an operation needs.
type Requirement struct {
	Permission string // a permission name such as "hold", or "none"
	// Scope describes the locks that the permission must cover, such as "for all locks". It is
	// empty for the locks that the request names.
	Scope string
}

// Permissions parses one column of the permissions table in file, and returns the requirement of
// each operation that the column lists. The first column of a row names the permission. A cell has
// the form "A, B; for all locks: C".
func Permissions(t testing.TB, file, column string) map[string]Requirement {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	required, columnIndex := make(map[string]Requirement), -1
	for line := range strings.Lines(string(text)) {
		cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(strings.ReplaceAll(cells[i], "`", ""))
		}
		switch {
		case !strings.HasPrefix(line, "|"):
			columnIndex = -1
		case cells[0] == "Permission":
			columnIndex = slices.Index(cells, column)
		case columnIndex > 0 && !strings.HasPrefix(cells[0], "---"):
			for part := range strings.SplitSeq(cells[columnIndex], "; ") {
				scope, list, found := strings.Cut(part, ": ")
				if !found {
					scope, list = "", part
				}
				for op := range strings.SplitSeq(list, ", ") {
					if op != "" {
						required[op] = Requirement{cells[0], scope}
					}
				}
			}
		}
	}
	if len(required) == 0 {
		t.Fatalf("%s has no permissions table with column %q", file, column)
	}
	return required
}
