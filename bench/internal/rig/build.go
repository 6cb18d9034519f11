package rig

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// Binary describes a server executable to build.
type Binary struct {
	Name    string // file name of the executable
	Package string
	// Module is the module whose dependency versions are used for the build. If empty, the current
	// module is used.
	Module string
}

// ModuleDir returns the source directory of a module that the current module requires.
func ModuleDir(ctx context.Context, module string) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", module).Output()
	if err != nil {
		return "", fmt.Errorf("find %s: %w", module, err)
	}
	return strings.TrimSpace(string(out)), nil
}

// Build compiles the binaries into dir and returns their paths, keyed by name.
func Build(ctx context.Context, dir string, binaries ...Binary) (map[string]string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	paths := map[string]string{}
	for _, p := range binaries {
		if paths[p.Name] != "" {
			continue
		}
		paths[p.Name] = filepath.Join(dir, p.Name)
		moduleDir := ""
		if p.Module != "" {
			if moduleDir, err = ModuleDir(ctx, p.Module); err != nil {
				return nil, err
			}
		}
		// Unlike go build, go run keeps the linked executable in the build cache. Its -exec flag
		// copies the executable instead of running it.
		cmd := exec.CommandContext(ctx, "go", "run", "-exec=cp", p.Package, paths[p.Name])
		cmd.Dir = moduleDir
		if out, err := cmd.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("build %s: %w: %s", p.Package, err, out)
		}
	}
	return paths, nil
}
