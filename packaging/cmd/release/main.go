// Command release builds the files of a release from the last commit of a repository: archives, SBOMs, packages, images and checksums.
// "make release" runs it, and docs/install.md describes what it makes.
//
// The bytes depend only on the commit, the version, and the version of Go.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

const allPlatforms = "linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64 freebsd/amd64 freebsd/arm64"

type platform struct {
	OS   string `json:"os"`
	Arch string `json:"architecture"`
}

type options struct {
	repository, out, nfpm string
	version               string // without "v"
	platforms             []platform
	quick                 bool
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

func run() error {
	var o options
	flag.StringVar(&o.repository, "repository", ".", "the git repository")
	flag.StringVar(&o.out, "out", "bin/release", "the directory for the files")
	flag.StringVar(&o.nfpm, "nfpm", "bin/nfpm", "the path of nfpm")
	flag.BoolVar(&o.quick, "quick", false, "for tests: share the build cache with ordinary builds; the result is not reproducible")
	version := flag.String("version", "", "the version, such as 1.2.3 or 1.2.3-rc.1")
	platforms := flag.String("platforms", "", "some of "+allPlatforms+" (default all)")
	flag.Parse()

	var errVersion, errPlatforms error
	o.version, errVersion = parseVersion(*version)
	o.platforms, errPlatforms = parsePlatforms(*platforms)
	if err := errors.Join(errVersion, errPlatforms); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return makeRelease(ctx, o, os.Stderr)
}

// versionPattern allows what Go, deb, rpm and image tags all accept.
var versionPattern = regexp.MustCompile(`^[vV]?((0|[1-9]\d*)(\.(0|[1-9]\d*)){2}(-[[:alnum:]]+(\.[[:alnum:]]+)*)?)$`)

func parseVersion(text string) (string, error) {
	m := versionPattern.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return "", fmt.Errorf("%q is not a version: write VERSION=1.2.3 or VERSION=1.2.3-rc.1", text)
	}
	return m[1], nil
}

func parsePlatforms(text string) ([]platform, error) {
	names, known := strings.Fields(strings.ToLower(strings.ReplaceAll(text, ",", " "))), strings.Fields(allPlatforms)
	if len(names) == 0 {
		names = known
	}
	var platforms []platform
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("unknown platform %q: choose from %s", name, allPlatforms)
		}
		system, arch, _ := strings.Cut(name, "/")
		platforms = append(platforms, platform{system, arch})
	}
	return platforms, nil
}
