package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// A mutant is a planted bug: a text replacement within one function, and the test that must catch
// it.
type mutant struct {
	name     string
	file     string   // relative to the repository root
	function string   // Function or Type.Method; empty for the whole file
	test     []string // the go test command line
	seeds    int      // 0 uses the test's default
	oldText  string   // must occur exactly once in the function
	newText  string   // may be empty
	// position is the file and line at which the mutant is defined.
	position string
	// dir is the directory of that mutants.txt file, relative to the repository root.
	dir string
}

// loadMutants reads every mutants.txt below root and checks that each mutant applies to the current
// source.
func loadMutants(root string) ([]mutant, error) {
	var all []mutant
	err := filepath.WalkDir(root, func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (entry.Name() == ".git" || (name != root && isModule(name))):
			return fs.SkipDir
		case entry.IsDir() || entry.Name() != "mutants.txt":
			return nil
		}
		data, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		parsed, err := parse(name, string(data))
		dir, relErr := filepath.Rel(root, filepath.Dir(name))
		for i := range parsed {
			parsed[i].dir = filepath.ToSlash(dir)
		}
		err = errors.Join(err, relErr)
		all = append(all, parsed...)
		return err
	})
	if err != nil {
		return nil, err
	}
	names := make(map[string]string)
	var errs []error // a source change often breaks many mutants, so report all
	for _, m := range all {
		if first, ok := names[m.name]; ok {
			errs = append(errs, fmt.Errorf("%s: mutant %s is already defined at %s", m.position, m.name, first))
		}
		names[m.name] = m.position
		if _, err := m.apply(root); err != nil {
			errs = append(errs, err)
		}
	}
	return all, errors.Join(errs...)
}

func isModule(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

// parse parses a mutants.txt file. Each entry starts with a "mutant:" line. Lines that start with #
// are comments.
func parse(name, text string) ([]mutant, error) {
	var all []mutant
	for i, line := range strings.Split(text, "\n") {
		if strings.TrimSpace(line) == "" || strings.HasPrefix(line, "#") {
			continue
		}
		position := fmt.Sprintf("%s:%d", name, i+1)
		key, value, ok := strings.Cut(line, ":")
		value = strings.TrimSpace(value)
		switch {
		case !ok:
			return nil, fmt.Errorf("%s: invalid line %q, want key: value", position, line)
		case key == "mutant":
			all = append(all, mutant{name: value, position: position})
			continue
		case len(all) == 0:
			return nil, fmt.Errorf("%s: %s appears before the first mutant", position, key)
		}
		m := &all[len(all)-1]
		if err := m.set(key, value); err != nil {
			return nil, fmt.Errorf("%s: mutant %s: %w", position, m.name, err)
		}
	}
	for i := range all {
		if err := all[i].validate(); err != nil {
			return nil, fmt.Errorf("%s: mutant %s: %w", all[i].position, all[i].name, err)
		}
	}
	return all, nil
}

func (m *mutant) set(key, value string) (err error) {
	switch key {
	case "in":
		m.file, m.function, _ = strings.Cut(value, " ")
	case "test":
		m.test, err = splitCommand(value)
	case "seeds":
		m.seeds, err = strconv.Atoi(value)
	case "old":
		m.oldText = value
	case "new":
		m.newText = value
	default:
		err = fmt.Errorf("unknown key %q", key)
	}
	return err
}

func (m *mutant) validate() error {
	switch {
	case m.name == "" || m.file == "" || m.oldText == "":
		return errors.New("the keys \"mutant\", \"in\" and \"old\" are required")
	case len(m.test) < 3 || m.test[0] != "go" || m.test[1] != "test":
		return errors.New("test must start with go test and specify a package")
	case strings.HasSuffix(m.file, "_test.go"):
		return errors.New("mutates a test file, which is not allowed")
	case m.oldText == m.newText:
		return errors.New("old and new are identical")
	case m.seeds < 0:
		return errors.New("seeds must not be negative")
	}
	return nil
}

// apply returns the mutated text of the file.
func (m *mutant) apply(root string) (string, error) {
	data, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(m.file)))
	if err != nil {
		return "", fmt.Errorf("%s: mutant %s: %w", m.position, m.name, err)
	}
	text := string(data)
	from, to, err := m.functionRange(text)
	if err != nil {
		return "", fmt.Errorf("%s: mutant %s: %w", m.position, m.name, err)
	}
	matches := oldTextPattern(m.oldText).FindAllStringIndex(text[from:to], -1)
	if len(matches) != 1 {
		return "", fmt.Errorf("%s: mutant %s: old text occurs %d times in %s %s, want 1",
			m.position, m.name, len(matches), m.file, m.function)
	}
	return text[:from+matches[0][0]] + m.newText + text[from+matches[0][1]:], nil
}

// allowWrapping rewrites the result of regexp.QuoteMeta so that it also matches the line breaks,
// alignment and trailing commas that wrapping a long line adds.
var allowWrapping = strings.NewReplacer(
	" ", `\s+`,
	`\(`, `\((?:\n\s*)??`, `\)`, `(?:,\n\s*)?\)`,
	`\{`, `\{(?:\n\s*)??`, `\}`, `(?:,\n\s*)?\}`,
)

// oldTextPattern returns a pattern that matches old, even if the source wraps it.
func oldTextPattern(old string) *regexp.Regexp {
	return regexp.MustCompile(allowWrapping.Replace(regexp.QuoteMeta(strings.Join(strings.Fields(old), " "))))
}

// functionRange returns the byte range of m's function in text. If m names no function, the range
// is the whole text.
func (m *mutant) functionRange(text string) (from, to int, err error) {
	if m.function == "" {
		return 0, len(text), nil
	}
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, m.file, text, parser.SkipObjectResolution)
	if err != nil {
		return 0, 0, err
	}
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok && funcName(f) == m.function {
			return files.Position(f.Pos()).Offset, files.Position(f.End()).Offset, nil
		}
	}
	return 0, 0, fmt.Errorf("%s has no function %s", m.file, m.function)
}

// funcName returns the name of f as Function or Type.Method.
func funcName(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return f.Name.Name
	}
	recv := f.Recv.List[0].Type
	if p, ok := recv.(*ast.StarExpr); ok {
		recv = p.X
	}
	if generic, ok := recv.(*ast.IndexExpr); ok {
		recv = generic.X
	}
	return fmt.Sprintf("%s.%s", recv, f.Name.Name)
}

// splitCommand splits a command line at spaces, except within single quotes.
func splitCommand(command string) ([]string, error) {
	var words []string
	for i, part := range strings.Split(command, "'") {
		if i%2 == 1 {
			words = append(words, part)
			continue
		}
		words = append(words, strings.Fields(part)...)
	}
	if strings.Count(command, "'")%2 == 1 {
		return nil, fmt.Errorf("test: unterminated quote in %q", command)
	}
	return words, nil
}
