package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/lockd/lockd/bench/internal/rig"
)

// lockdRelease is the release that the current build must not fall behind. Its server and its Go
// client are both built from the git history.
var lockdRelease = func() system {
	s := lockd
	s.name, s.description, s.commit = "0.3.0", "cmd/lockd and client/go of release 0.3.0, defaults", "c3ea632a"
	return s
}()

// buildCommit builds the executables that b lacks from the commit of system s, in a subdirectory of
// parent. The worker is the current source of this command, linked with the commit's client. This
// package can therefore use newer client API only in files that the build tag oldclient excludes.
func buildCommit(ctx context.Context, s system, parent string, b binaries) (binaries, error) {
	if b.server != "" && b.worker != "" {
		return b, nil
	}
	root, err := rig.ModuleDir(ctx, s.module)
	if err != nil {
		return b, err
	}
	dir, err := filepath.Abs(filepath.Join(parent, s.commit))
	if err != nil {
		return b, err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return b, err
	}
	archive := filepath.Join(dir, "source.tar")
	if err := runIn(ctx, root, "git", "archive", "--output", archive, s.commit); err != nil {
		return b, fmt.Errorf("export commit %s (in a shallow clone, run git fetch --unshallow): %w", s.commit, err)
	}
	if err := runIn(ctx, dir, "tar", "-xf", archive); err != nil {
		return b, err
	}
	// With -trimpath, the build cache does not depend on the temporary directory.
	if b.server == "" {
		b.server = filepath.Join(dir, "server.bin")
		if err := runIn(ctx, dir, "go", "build", "-trimpath", "-buildvcs=false", "-o", b.server, s.pkg); err != nil {
			return b, err
		}
	}
	if b.worker == "" {
		b.worker = filepath.Join(dir, "worker.bin")
		err = buildWorker(ctx, filepath.Join(root, "bench"), s.module, dir, b.worker)
	}
	return b, err
}

// buildWorker builds this command from benchDir into the file out. It uses a copy of go.mod that
// replaces module with the source in moduleDir.
func buildWorker(ctx context.Context, benchDir, module, moduleDir, out string) error {
	for _, extension := range []string{".mod", ".sum"} {
		b, err := os.ReadFile(filepath.Join(benchDir, "go"+extension))
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(moduleDir, "bench"+extension), b, 0o600); err != nil {
			return err
		}
	}
	modFile := filepath.Join(moduleDir, "bench.mod")
	if err := runIn(ctx, benchDir, "go", "mod", "edit", "-replace", module+"="+moduleDir, modFile); err != nil {
		return err
	}
	return runIn(ctx, benchDir,
		"go", "build", "-trimpath", "-tags=oldclient", "-mod=mod", "-modfile", modFile, "-o", out, "./locks")
}

// runIn runs a command in dir. If the command fails, the error includes its output.
func runIn(ctx context.Context, dir, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd, err, bytes.TrimSpace(out))
	}
	return nil
}
