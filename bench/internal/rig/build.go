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
			out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", p.Module).Output()
			if err != nil {
				return nil, fmt.Errorf("find %s: %w", p.Module, err)
			}
			moduleDir = strings.TrimSpace(string(out))
		}
		cmd := exec.CommandContext(ctx, "go", "build", "-o", paths[p.Name], p.Package)
		cmd.Dir = moduleDir
		if out, err := cmd.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("build %s: %w: %s", p.Package, err, out)
		}
	}
	return paths, nil
}
