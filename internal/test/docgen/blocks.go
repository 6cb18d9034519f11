package docgen

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A Block is a fenced code block in a Markdown document.
type Block struct {
	Line, EndLine int // the lines of the two fences, counted from 1
	Language      string
	Text          string // without the indentation of the fence

	// Test and Untested come from the comment on the line above the block, which is either
	// "<!-- test: NAME -->" or "<!-- untested: REASON -->".
	Test, Untested string
	// Generated reports whether the block is in a generated section.
	Generated bool
}

var (
	promptPattern = regexp.MustCompile(`(?m)^\$ `)
	fencePattern  = regexp.MustCompile("^( *)```(.*)$")
	markPattern   = regexp.MustCompile(`^ *<!-- (?:test: (\S+)|untested: (\S.*)) -->$`)
)

// A Step is one command of a console block with its output, or a whole block of another language.
type Step struct{ Text, Output string }

// Steps splits a console block at its prompts, and joins continued lines. Any other block is a
// single step.
func (b Block) Steps() []Step {
	if b.Language != "console" {
		return []Step{{Text: b.Text}}
	}
	var steps []Step
	for _, part := range promptPattern.Split(strings.ReplaceAll(b.Text, "\\\n", ""), -1)[1:] {
		text, output, _ := strings.Cut(part, "\n")
		steps = append(steps, Step{text + "\n", output})
	}
	return steps
}

// IsExcerptOf reports whether source contains the lines of the block, apart from tabs. The line
// "// ..." stands for omitted lines.
func (b Block) IsExcerptOf(source string) bool {
	pattern := regexp.QuoteMeta(strings.ReplaceAll(b.Text, "\t", ""))
	pattern = strings.ReplaceAll(pattern, regexp.QuoteMeta("// ...\n"), `(.*\n)+`)
	return regexp.MustCompile("(?m)^" + pattern).MatchString(strings.ReplaceAll(source, "\t", ""))
}

// Parse returns the code blocks of a document, including those in list items.
func Parse(document string) []Block {
	var blocks []Block
	var generated bool
	lines := strings.Split(document, "\n")
	for i := 0; i < len(lines); i++ {
		switch {
		case strings.HasPrefix(lines[i], "<!-- generated: "):
			generated = true
		case lines[i] == "<!-- end -->":
			generated = false
		}
		fence := fencePattern.FindStringSubmatch(lines[i])
		if fence == nil {
			continue
		}
		indent := fence[1]
		b := Block{Line: i + 1, Language: fence[2], Generated: generated}
		if mark := markPattern.FindStringSubmatch(lines[max(0, i-1)]); mark != nil {
			b.Test, b.Untested = mark[1], mark[2]
		}
		var text strings.Builder
		for i++; i < len(lines) && lines[i] != indent+"```"; i++ {
			text.WriteString(strings.TrimPrefix(lines[i], indent) + "\n")
		}
		b.Text, b.EndLine = text.String(), i+1
		blocks = append(blocks, b)
	}
	return blocks
}

// Examples returns the blocks of a document that are marked with the name of the running test or of
// one of its parents, in order. It fails the test if there are none.
func Examples(t testing.TB, file string) []Block {
	t.Helper()
	blocks := slices.DeleteFunc(Parse(readFile(t, file)), func(b Block) bool {
		return !strings.HasPrefix(t.Name()+"/", b.Test+"/")
	})
	if len(blocks) == 0 {
		t.Fatalf("%s has no code block that is marked with %s", file, t.Name())
	}
	return blocks
}

// extensions maps the language of a block to the extension of its source files.
var extensions = map[string]string{"go": ".go", "java": ".java", "js": ".mjs", "python": ".py", "ts": ".ts"}

// CheckExcerpts fails the test unless each of the document's [Examples] is an excerpt of one of the
// source files in its language.
func CheckExcerpts(t testing.TB, document string, sources ...string) {
	t.Helper()
	for _, b := range Examples(t, document) {
		if !slices.ContainsFunc(sources, func(source string) bool {
			return filepath.Ext(source) == extensions[b.Language] && b.IsExcerptOf(readFile(t, source))
		}) {
			t.Errorf("%s:%d: the block is not an excerpt of any of %q", document, b.Line, sources)
		}
	}
}

// Blocks returns the contents of a document's code blocks in the given language, in order. It fails
// the test if there are none.
func Blocks(t testing.TB, file, language string) []string {
	t.Helper()
	var texts []string
	for _, b := range Parse(readFile(t, file)) {
		if b.Language == language {
			texts = append(texts, b.Text)
		}
	}
	if len(texts) == 0 {
		t.Fatalf("%s has no %s code block", file, language)
	}
	return texts
}

func readFile(t testing.TB, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
