package main

import (
	"bytes"
	"context"
	"debug/buildinfo"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// source is a clean checkout tagged with its version number. The go command records the tag in the
// binary, which marks it as a release.
type source struct {
	dir, version, commit string
	time                 time.Time // commit time; used as the timestamp of every released file
}

// numberFile is the file that defines the version number.
const numberFile = "internal/buildinfo/buildinfo.go"

// numberPattern matches the definition of a version number that is valid for Go modules, deb, rpm
// and image tags.
var numberPattern = regexp.MustCompile(
	`(?m)^const Number = "((0|[1-9]\d*)(\.(0|[1-9]\d*)){2}(-[[:alnum:]]+(\.[[:alnum:]]+)*)?)"`)

// parseNumber returns the version number in code, the contents of numberFile. It returns an error
// if expected is neither empty nor that number, with or without a "v" prefix.
func parseNumber(code, expected string) (string, error) {
	m := numberPattern.FindStringSubmatch(code)
	if m == nil {
		return "", fmt.Errorf("%s has no valid version number (use e.g. 1.2.3 or 1.2.3-rc.1)", numberFile)
	}
	expected = strings.TrimSpace(expected)
	if expected != "" && strings.TrimLeft(expected, "vV") != m[1] {
		return "", fmt.Errorf("version %q conflicts with %s in %s: omit VERSION, or commit the new number",
			expected, m[1], numberFile)
	}
	return m[1], nil
}

// checkOut clones the repository's HEAD commit into dir and tags the clone with its version number;
// see parseNumber for expected. It does not modify the original repository.
func checkOut(ctx context.Context, repository, dir, expected string) (source, error) {
	code, err := runCommand(ctx, repository, nil, "git", "cat-file", "blob", "HEAD:"+numberFile)
	if err != nil {
		return source{}, err
	}
	version, err := parseNumber(code, expected)
	if err != nil {
		return source{}, err
	}
	head, err := runCommand(ctx, repository, nil, "git", "log", "-1", "--no-show-signature", "--format=%H %ct")
	if err != nil {
		return source{}, err
	}
	s := source{dir: dir, version: version}
	var seconds int64
	if _, err := fmt.Sscan(head, &s.commit, &seconds); err != nil {
		return source{}, fmt.Errorf("parse HEAD commit %q: %w", head, err)
	}
	s.time = time.Unix(seconds, 0).UTC()
	tagged, err := runCommand(ctx, repository, nil, "git", "rev-list", "-1", "--ignore-missing",
		"refs/tags/v"+version, "--")
	if err != nil {
		return source{}, err
	}
	if tagged != "" && tagged != s.commit {
		return source{}, fmt.Errorf("tag v%s already points to another commit: check it out, or change %s",
			version, numberFile)
	}
	for _, args := range [][]string{
		{"clone", "--shared", "--no-tags", "--no-checkout", "--config=core.autocrlf=false", ".", dir},
		{"-C", dir, "checkout", "--detach", s.commit},
		{"-C", dir, "update-ref", "refs/tags/v" + version, s.commit},
	} {
		if _, err := runCommand(ctx, repository, nil, "git", args...); err != nil {
			return source{}, err
		}
	}
	return s, nil
}

// binary is a lockd executable for one platform.
type binary struct {
	platform
	path string
	data []byte
	info *buildinfo.BuildInfo
}

// compile builds lockd for p in a platform-specific subdirectory of dir.
func (s source) compile(ctx context.Context, p platform, dir string, quick bool) (b binary, err error) {
	b = binary{platform: p, path: filepath.Join(dir, p.OS+"_"+p.Arch, "lockd")}
	if p.OS == "windows" {
		b.path += ".exe"
	}
	args := []string{"build", "-buildvcs=true", "-trimpath", "-ldflags=-s -w", "-o", b.path}
	if quick {
		// The other packages come from the regular build cache. Package main contains the commit,
		// so it is always compiled.
		args = append(args, "-gcflags=./cmd/lockd=-N -l -dwarf=false")
	} else {
		args = append(args, "-gcflags=all=-dwarf=false")
	}
	if _, err := s.goTool(ctx, p, append(args, "./cmd/lockd")...); err != nil {
		return b, err
	}
	if b.data, err = os.ReadFile(b.path); err != nil {
		return b, err
	}
	if b.info, err = buildinfo.Read(bytes.NewReader(b.data)); err != nil {
		return b, fmt.Errorf("read build info from %s: %w", b.path, err)
	}
	if m := b.info.Main; m.Version != "v"+s.version {
		return b, fmt.Errorf("v%s is not a valid version for module %s: the go command recorded %s",
			s.version, m.Path, m.Version)
	}
	return b, nil
}

// goTool runs the go command, overriding any user settings that would affect the binary.
func (s source) goTool(ctx context.Context, p platform, args ...string) (string, error) {
	return runCommand(ctx, s.dir, []string{
		"GOOS=" + p.OS, "GOARCH=" + p.Arch, "CGO_ENABLED=0", "GOAMD64=v1", "GOARM64=v8.0",
		"GOFLAGS=-mod=readonly", "GOWORK=off", "GOEXPERIMENT=", "GOFIPS140=off",
	}, "go", args...)
}

// runCommand runs a program with additional environment variables and returns its trimmed
// standard output.
func runCommand(ctx context.Context, dir string, env []string, program string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = slices.Concat(cmd.Environ(), env)
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
