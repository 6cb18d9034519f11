package docgen

import (
	"os"
	"regexp"
	"testing"
)

// Blocks returns the contents of a document's fenced code blocks in the given language, in order.
// It fails the test if there are none.
func Blocks(t testing.TB, file, language string) []string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	fenced := regexp.MustCompile("(?ms)^```" + regexp.QuoteMeta(language) + "\n(.*?)^```$")
	var blocks []string
	for _, match := range fenced.FindAllStringSubmatch(string(text), -1) {
		blocks = append(blocks, match[1])
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no %s code block", file, language)
	}
	return blocks
}
