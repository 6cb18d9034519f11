package lint

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// A Finding is a violation of a rule.
type Finding struct {
	File string // slash-separated, relative to the root of the tree
	Line int    // 1-based; 0 for a whole file or directory
	Text string
}

// String formats the finding as file:line: text.
func (f Finding) String() string {
	if f.Line == 0 {
		return f.File + ": " + f.Text
	}
	return fmt.Sprintf("%s:%d: %s", f.File, f.Line, f.Text)
}

// A File is a file in a Tree. Data is nil for a binary file.
type File struct {
	Path   string // slash-separated, relative to the root of the tree
	Data   []byte
	Syntax *ast.File // nil unless the name ends in .go
}

// IsTest reports whether the file is compiled into tests only.
func (f *File) IsTest() bool { return strings.HasSuffix(f.Path, "_test.go") }

// Dir returns the directory of the file.
func (f *File) Dir() string { return path.Dir(f.Path) }

// Lines returns the number of lines.
func (f *File) Lines() int { return bytes.Count(f.Data, []byte("\n")) }

// A Tree is a source directory loaded into memory.
type Tree struct {
	Root  string
	Files []*File // sorted by path
	fset  *token.FileSet
}

// ignoredPaths lists the paths that Load skips: build output and intentionally invalid samples.
var ignoredPaths = []string{
	".git", ".cache", "bin", "data", "node_modules", "bench/node_modules", "integrations/node_modules",
	"client/java/target", "client/typescript/build", "client/typescript/dist",
	"internal/test/lint/testdata", "internal/test/mutants/testdata",
}

// Load reads every file below root. A Go file that does not parse is an error.
func Load(root string) (*Tree, error) {
	t := &Tree{Root: root, fset: token.NewFileSet()}
	err := filepath.WalkDir(root, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, name)
		if err != nil {
			return fmt.Errorf("load the tree: %w", err)
		}
		rel = filepath.ToSlash(rel)
		if entry.IsDir() {
			if slices.Contains(ignoredPaths, rel) || strings.HasSuffix(rel, "testdata/fuzz") {
				return fs.SkipDir
			}
			return nil
		}
		// .git is a file in a linked worktree.
		if !entry.Type().IsRegular() || slices.Contains(ignoredPaths, rel) {
			return nil
		}
		return t.read(rel)
	})
	if err != nil {
		return nil, err
	}
	return t, nil
}

func (t *Tree) read(rel string) error {
	data, err := os.ReadFile(filepath.Join(t.Root, filepath.FromSlash(rel)))
	if err != nil {
		return fmt.Errorf("load the tree: %w", err)
	}
	// Keep the path of a binary file, because links may point to it, but drop its contents.
	if bytes.IndexByte(data, 0) >= 0 {
		data = nil
	}
	f := &File{Path: rel, Data: data}
	if strings.HasSuffix(rel, ".go") {
		f.Syntax, err = parser.ParseFile(t.fset, rel, data, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return fmt.Errorf("load the tree: %w", err)
		}
	}
	t.Files = append(t.Files, f)
	return nil
}

// File returns the file with the given path, or nil if there is no such file.
func (t *Tree) File(name string) *File {
	i := slices.IndexFunc(t.Files, func(f *File) bool { return f.Path == name })
	if i < 0 {
		return nil
	}
	return t.Files[i]
}

// finding returns a Finding at the position of n.
func (t *Tree) finding(n ast.Node, format string, args ...any) Finding {
	p := t.fset.Position(n.Pos())
	return Finding{File: p.Filename, Line: p.Line, Text: fmt.Sprintf(format, args...)}
}
