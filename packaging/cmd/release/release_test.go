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
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
}

func TestParsePlatforms(t *testing.T) {
	for text, want := range map[string]int{"": 8, "Linux/amd64, darwin/arm64": 2, "linux": 0} {
		if got, err := parsePlatforms(text); len(got) != want || (err != nil) != (want == 0) {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}
}

func TestZip(t *testing.T) {
	var out bytes.Buffer
	check(t, writeZip(&out, []file{regularFile("lockd.exe", []byte("MZ"))}, time.Unix(1e9, 0)))
	archive, err := zip.NewReader(bytes.NewReader(out.Bytes()), int64(out.Len()))
	check(t, err)
	if got, err := fs.ReadFile(archive, "lockd.exe"); string(got) != "MZ" || archive.File[0].Modified.Unix() != 1e9 {
		t.Errorf("got %q of %v, %v", got, archive.File[0].Modified, err)
	}
}

func TestPackingIsReproducible(t *testing.T) {
	o := smallProject(t)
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
		t.Errorf("want the same six files, got\n%s\nand\n%s", first, second)
	}
}

func TestVersionMustFitTheRepository(t *testing.T) {
	o := smallProject(t)
	git(t, o.repository, "tag", "v1.0.0")
	git(t, o.repository, "commit", "--allow-empty", "--message=second")
	for version, want := range map[string]string{"1.0.0": "the tag of another commit", "2.0.0": "does not accept v2.0.0"} {
		o.version = version
		if err := makeRelease(t.Context(), o, io.Discard); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", version, err, want)
		}
	}
}

// smallProgram stands in for lockd, which takes a minute to compile. The line directive keeps its directory out of a quick build.
const smallProgram = `//line /main.go:1
package main

import "os"

func main() {
	os.MkdirAll("man/man1", 0o755)
	os.WriteFile("man/man1/lockd.1", nil, 0o644)
}
`

// smallProject returns the options to release a repository with the real packaging files and smallProgram.
func smallProject(t *testing.T) options {
	t.Helper()
	o := options{
		repository: t.TempDir(), out: t.TempDir(), nfpm: "../../../bin/nfpm", version: "1.2.3",
		platforms: []platform{{"linux", runtime.GOARCH}}, quick: true,
	}
	if _, err := os.Stat(o.nfpm); err != nil && os.Getenv("CI") != "true" {
		t.Skip("nfpm is missing: make bin/nfpm")
	}
	check(t, os.CopyFS(filepath.Join(o.repository, "packaging"), os.DirFS("../..")))
	check(t, writeFiles(o.repository,
		regularFile("go.mod", []byte("module example.org/lockd\n\ngo 1.26.0\n")),
		regularFile("LICENSE", []byte("a license")),
		regularFile("cmd/lockd/main.go", []byte(smallProgram))))
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	git(t, o.repository, "init")
	git(t, o.repository, "add", ".")
	git(t, o.repository, "commit", "--message=first")
	return o
}

func git(t *testing.T, dir string, args ...string) {
	t.Helper()
	_, err := output(t.Context(), dir, nil, "git", append([]string{"-c", "user.name=test", "-c", "user.email=test@example.org"}, args...)...)
	check(t, err)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
