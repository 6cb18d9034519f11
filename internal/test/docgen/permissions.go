package docgen

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// Need is what the access rules must allow.
type Need struct {
	Right string // a verb of the rules, or none
	About string // which locks, as "for all locks"; empty: those that are named
}

// Rights reads the column of a table that lists what needs the right in the first column of its row. A cell is "A, B; for all locks: C".
func Rights(t testing.TB, file, column string) map[string]Need {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	needs, at := make(map[string]Need), -1
	for line := range strings.Lines(string(text)) {
		cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(strings.ReplaceAll(cells[i], "`", ""))
		}
		switch {
		case !strings.HasPrefix(line, "|"):
			at = -1
		case cells[0] == "right":
			at = slices.Index(cells, column)
		case at > 0 && !strings.HasPrefix(cells[0], "---"):
			for part := range strings.SplitSeq(cells[at], "; ") {
				about, list, found := strings.Cut(part, ": ")
				if !found {
					about, list = "", part
				}
				for one := range strings.SplitSeq(list, ", ") {
					if one != "" {
						needs[one] = Need{cells[0], about}
					}
				}
			}
		}
	}
	if len(needs) == 0 {
		t.Fatalf("%s has no table of rights with the column %q", file, column)
	}
	return needs
}
