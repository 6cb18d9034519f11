package lint

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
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

// A Tree is a source directory loaded into memory.
type Tree struct {
	Root  string
	Files []*File // sorted by path
	fset  *token.FileSet
}

// samplePattern matches the paths that LoadRepository skips: intentionally invalid samples.
var samplePattern = regexp.MustCompile(`^internal/test/(lint|mutants)/testdata/|(^|/)testdata/fuzz/`)

// LoadRepository reads the files of the git checkout at root, including new ones that git does not
// ignore. A Go file that does not parse is an error.
func LoadRepository(ctx context.Context, root string) (*Tree, error) {
	list := exec.CommandContext(ctx, "git", "-C", root, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list the files of %s: %w", root, err)
	}
	names := strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 })
	return load(root, slices.DeleteFunc(names, samplePattern.MatchString))
}

// Load reads every file below root. A Go file that does not parse is an error.
func Load(root string) (*Tree, error) {
	var names []string
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, _ fs.DirEntry, err error) error {
		names = append(names, name)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list the files of %s: %w", root, err)
	}
	return load(root, names)
}

// load reads the named files. It skips a file that is missing or is not a regular file.
func load(root string, names []string) (*Tree, error) {
	t := &Tree{Root: root, fset: token.NewFileSet()}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		info, err := os.Lstat(filepath.Join(root, filepath.FromSlash(name)))
		if errors.Is(err, fs.ErrNotExist) { // git lists a deleted file until the deletion is staged
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("load the tree: %w", err)
		}
		if !info.Mode().IsRegular() {
			continue
		}
		if err := t.read(name); err != nil {
			return nil, err
		}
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
