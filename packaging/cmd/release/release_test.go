//go:build linux

package main

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestParseVersion(t *testing.T) {
	for text, want := range map[string]string{
		"1.2.3": "1.2.3", " v0.1.0\r\n": "0.1.0", "V1.0.0-rc.1": "1.0.0-rc.1",
		"": "", "1.2": "", "01.2.3": "", "1.2.3+build": "", "1.2.3-a/b": "",
	} {
		if got, err := parseVersion(text); got != want || (err != nil) != (want == "") {
			t.Errorf("parseVersion(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestParsePlatforms(t *testing.T) {
	for text, want := range map[string]int{"": 8, "Linux/amd64, darwin/arm64": 2, "linux": 0} {
		if got, err := parsePlatforms(text); len(got) != want || (err != nil) != (want == 0) {
			t.Errorf("parsePlatforms(%q) = %v, %v; want %d platforms", text, got, err, want)
		}
	}
}

func TestZip(t *testing.T) {
	var out bytes.Buffer
	check(t, writeZip(&out, []file{regularFile("lockd.exe", []byte("MZ"))}, time.Unix(1e9, 0)))
	archive, err := zip.NewReader(bytes.NewReader(out.Bytes()), int64(out.Len()))
	check(t, err)
	if got, err := fs.ReadFile(archive, "lockd.exe"); string(got) != "MZ" || archive.File[0].Modified.Unix() != 1e9 {
		t.Errorf("got contents %q, time %v, error %v; want \"MZ\" and Unix time 1e9",
			got, archive.File[0].Modified, err)
	}
}

func TestPackingIsReproducible(t *testing.T) {
	o := newStubProject(t)
	checksums := func() string {
		o.out = t.TempDir()
		check(t, makeRelease(t.Context(), o, io.Discard))
		list, err := os.ReadFile(filepath.Join(o.out, "lockd_1.2.3_checksums.txt"))
		check(t, err)
		return string(list)
	}
	first := checksums()
	defer syscall.Umask(syscall.Umask(0o077))
	t.Setenv("TZ", "Asia/Tokyo")
	check(t, writeFiles(o.repository, regularFile("LICENSE", []byte("not committed"))))
	if second := checksums(); first != second || strings.Count(first, "\n") != 6 {
		t.Errorf("want two identical checksum lists of six files each, got:\n%s\nand\n%s", first, second)
	}
}

func TestReleaseRejectsConflictingVersion(t *testing.T) {
	o := newStubProject(t)
	git(t, o.repository, "tag", "v1.0.0")
	git(t, o.repository, "commit", "--allow-empty", "--message=second")
	for version, want := range map[string]string{
		"1.0.0": "already points to another commit",
		"2.0.0": "v2.0.0 is not a valid version",
	} {
		o.version = version
		if err := makeRelease(t.Context(), o, io.Discard); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", version, err, want)
		}
	}
}

// stubProgram replaces lockd, which takes a minute to compile. The line directive keeps the source
// directory out of the binary in a quick build.
const stubProgram = `//line /main.go:1
package main

import "os"

func main() {
	os.MkdirAll("man/man1", 0o755)
	os.WriteFile("man/man1/lockd.1", nil, 0o644)
}
`

// newStubProject creates a repository with the real packaging files and stubProgram, and returns
// the options for releasing it.
func newStubProject(t *testing.T) options {
	t.Helper()
	o := options{
		repository: t.TempDir(), out: t.TempDir(), nfpm: "../../../bin/nfpm", version: "1.2.3",
		platforms: []platform{{"linux", runtime.GOARCH}}, quick: true,
	}
	if _, err := os.Stat(o.nfpm); err != nil && os.Getenv("CI") != "true" {
		t.Skip("nfpm not found; run make bin/nfpm")
	}
	check(t, os.CopyFS(filepath.Join(o.repository, "packaging"), os.DirFS("../..")))
	check(t, writeFiles(o.repository,
		regularFile("go.mod", []byte("module example.org/lockd\n\ngo 1.26.0\n")),
		regularFile("LICENSE", []byte("a license")),
		regularFile("cmd/lockd/main.go", []byte(stubProgram))))
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	git(t, o.repository, "init")
	git(t, o.repository, "add", ".")
	git(t, o.repository, "commit", "--message=first")
	return o
}

func git(t *testing.T, dir string, args ...string) {
	t.Helper()
	_, err := runCommand(t.Context(), dir, nil, "git",
		append([]string{"-c", "user.name=test", "-c", "user.email=test@example.org"}, args...)...)
	check(t, err)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
