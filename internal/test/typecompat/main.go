// Typecompat checks that the types in a released API are unchanged, following aliases across
// packages.
//
//	go run ./internal/test/typecompat OLD_DIR NEW_DIR PACKAGE...
//
// It complements apidiff, which identifies a type from another package by import path and name.
// apidiff therefore reports a type that was moved or renamed behind an alias as changed, and it
// does not examine the fields and methods of internal types that a public package exposes.
//
// Typecompat prints one line per incompatibility. It exits with status 1 only if it cannot load the
// packages.
package main

import (
	"context"
	"errors"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"strings"
)

func main() {
	if err := run(context.Background(), os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "typecompat:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	if len(args) < 3 {
		return errors.New("usage: typecompat OLD_DIR NEW_DIR PACKAGE [PACKAGE ...]")
	}
	paths := args[2:]
	oldTree, err := load(ctx, args[0], paths)
	if err != nil {
		return err
	}
	newTree, err := load(ctx, args[1], paths)
	if err != nil {
		return err
	}
	c := comparer{local: oldTree.local, successors: make(map[*types.TypeName]*types.TypeName), out: out}
	for _, path := range paths {
		oldPkg, oldErr := oldTree.importer.Import(path)
		newPkg, newErr := newTree.importer.Import(path)
		if err := errors.Join(oldErr, newErr); err != nil {
			return err
		}
		c.comparePackages(oldPkg, newPkg)
	}
	return nil
}

// A tree is one compiled version of a module.
type tree struct {
	importer types.Importer
	local    map[string]bool // import paths of the module's own packages
}

// load compiles the given packages of the module in dir, with their dependencies.
func load(ctx context.Context, dir string, paths []string) (tree, error) {
	const format = "{{.ImportPath}}\t{{.Export}}\t{{with .Module}}{{.Main}}{{end}}"
	cmd := exec.CommandContext(ctx, "go", append([]string{"list", "-export", "-deps", "-f", format}, paths...)...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	output, err := cmd.Output()
	if err != nil {
		return tree{}, fmt.Errorf("list packages in %s: %w", dir, err)
	}
	exportFiles, local := make(map[string]string), make(map[string]bool)
	for line := range strings.Lines(string(output)) {
		fields := strings.Split(line, "\t")
		exportFiles[fields[0]], local[fields[0]] = fields[1], fields[2] == "true\n"
	}
	lookup := func(path string) (io.ReadCloser, error) { return os.Open(exportFiles[path]) }
	return tree{importer.ForCompiler(token.NewFileSet(), "gc", lookup), local}, nil
}
