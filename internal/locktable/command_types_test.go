package locktable

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"strconv"
	"testing"
)

// TestEveryCommandIsRegistered compares commandTypes with the source of the package. Every kind
// constant needs a row, and every type with a kind method must be decoded by some row.
func TestEveryCommandIsRegistered(t *testing.T) {
	decodable := make(map[string]bool)
	for _, row := range commandTypes {
		if row.decodeTarget != nil {
			if typ := reflect.TypeOf(row.decodeTarget(new(decoder))); typ.Kind() == reflect.Pointer {
				decodable[typ.Elem().Name()] = true
			}
		}
	}
	kinds, commands := parseCommands(t)
	if len(kinds) == 0 || len(commands) != len(decodable) {
		t.Errorf("found %d kinds and %d commands in the source, want %d commands",
			len(kinds), len(commands), len(decodable))
	}
	for _, name := range commands {
		if !decodable[name] {
			t.Errorf("command %s has no row in commandTypes", name)
		}
	}
	for name, k := range kinds {
		switch {
		case k == kindWithAccount, k == kindWithOptions:
		case int(k) >= len(commandTypes) || commandTypes[k].decodeTarget == nil:
			t.Errorf("%s has no row in commandTypes", name)
		case commandTypes[k].version < VersionFirst || commandTypes[k].version > MaxVersion:
			t.Errorf("%s requires version %d, want %d to %d", name, commandTypes[k].version, VersionFirst, MaxVersion)
		}
	}
}

// TestCommandTypesMatchKinds checks that each row decodes into a command of the row's kind.
func TestCommandTypesMatchKinds(t *testing.T) {
	for i, row := range commandTypes {
		k := kind(i)
		// These kinds depend on the fields of the command, which are still zero here.
		if row.decodeTarget == nil || k == kindAcquireWithOptions || k == kindAcquireWithMinHold ||
			k == kindDelayedRelease || k == kindGuardedKeys {
			continue
		}
		if cmd := row.decodeTarget(new(decoder)); cmd.kind() != k {
			t.Errorf("row %d decodes into %T, which has kind %d", k, cmd, cmd.kind())
		}
	}
}

// parseCommands returns the kind constants of the package by name, and the names of the types that
// have a kind method.
func parseCommands(t *testing.T) (kinds map[string]kind, commands []string) {
	t.Helper()
	paths, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	kinds = make(map[string]kind)
	visit := func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if n.Recv != nil && n.Name.Name == "kind" {
				commands = append(commands, wordOf(n.Recv.List[0].Type))
			}
			return false
		case *ast.ValueSpec:
			if n.Type != nil && wordOf(n.Type) == "kind" && len(n.Values) == 1 {
				number, err := strconv.ParseUint(wordOf(n.Values[0]), 0, 8)
				if err != nil {
					t.Fatalf("parse the value of %s: %v", n.Names[0], err)
				}
				kinds[n.Names[0].Name] = kind(number)
			}
		}
		return true
	}
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, visit)
	}
	return kinds, commands
}

// wordOf returns the identifier or literal that e consists of or points to, or "" for any other
// expression.
func wordOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.StarExpr:
		return wordOf(e.X)
	case *ast.Ident:
		return e.Name
	case *ast.BasicLit:
		return e.Value
	}
	return ""
}
