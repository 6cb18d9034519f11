//go:build unix

package java_test

import (
	"archive/zip"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lockd/lockd/internal/buildinfo"
	"github.com/lockd/lockd/internal/test/jvm"
	"github.com/lockd/lockd/internal/test/prereq"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// The tests compile embedded sources so that the test cache tracks them and planted bugs apply to
// them.
//
//go:embed src
var sources embed.FS

// The libraries come from Debian's packages, whose manifests add their own dependencies.
const gson = "/usr/share/java/gson.jar"

var libraries = []string{
	gson,
	"/usr/share/java/junit-jupiter-engine.jar",
	"/usr/share/java/junit-jupiter-params.jar",
	"/usr/share/java/junit-platform-console.jar",
	"/usr/share/java/junit-platform-reporting.jar",
}

// buildDir is a temporary directory that all tests share.
var buildDir string

func TestMain(m *testing.M) {
	var err error
	buildDir, err = os.MkdirTemp("", "lockd-java")
	if err != nil {
		panic(err)
	}
	defer func() { _ = os.RemoveAll(buildDir) }()
	testcluster.Main(m)
}

// build returns the path of a jar that contains the client and its tests, and whose main class is
// the conformance driver. If a prerequisite is missing, build skips the test, or fails it in CI.
func build(t *testing.T) string {
	t.Helper()
	if err := findPrerequisites(); err != nil {
		prereq.Missing(t, "install JDK 17 or later, and Debian's junit5 and libgoogle-gson-java: "+err.Error())
	}
	jar, err := buildJar()
	if err != nil {
		// This line keeps a planted bug that does not compile from counting as caught.
		fmt.Println("FAIL\tjavac [build failed]")
		t.Fatal(err)
	}
	return jar
}

var findPrerequisites = sync.OnceValue(func() error {
	for _, jar := range libraries {
		if _, err := os.Stat(jar); err != nil {
			return err
		}
	}
	return javac("-version")
})

var buildJar = sync.OnceValues(func() (string, error) {
	if err := os.CopyFS(buildDir, sources); err != nil {
		return "", err
	}
	files, err := findSources("src")
	if err != nil {
		return "", err
	}
	// The tests run on the class path. check.sh compiles the module, and reports warnings.
	files = slices.DeleteFunc(files, func(file string) bool { return path.Base(file) == "module-info.java" })
	flags := []string{
		"-d", "classes", "-g", "-encoding", "UTF-8", "-proc:none", "-cp", strings.Join(libraries, ":"),
		"-XDstringConcat=inline", // by default, each JVM generates the code for each concatenation
	}
	if err := javac(append(flags, files...)...); err != nil {
		return "", err
	}
	jar := filepath.Join(buildDir, "driver.jar")
	return jar, writeJar(jar, "classes", "src/main/resources", "src/test/resources")
})

// findSources returns the paths of the embedded Java files below dir.
func findSources(dir string) (files []string, err error) {
	err = fs.WalkDir(sources, dir, func(file string, _ fs.DirEntry, err error) error {
		if path.Ext(file) == ".java" {
			files = append(files, file)
		}
		return err
	})
	return files, err
}

// javac runs the compiler in buildDir.
func javac(args ...string) error {
	cmd := exec.Command("javac", "--release", "17")
	cmd.Args = append(cmd.Args, jvm.CompilerFlags()...)
	cmd.Args, cmd.Dir = append(cmd.Args, args...), buildDir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("javac: %w\n%s", err, out)
	}
	return nil
}

// writeJar archives the contents of dirs, which are relative to buildDir and need not exist.
func writeJar(jar string, dirs ...string) error {
	const manifest = "Manifest-Version: 1.0\n" +
		"Main-Class: io.github.lockd.conformance.Driver\n" +
		"Class-Path: " + gson + "\n" +
		"Implementation-Version: " + buildinfo.Number + "\n"
	file, err := os.Create(jar)
	if err != nil {
		return err
	}
	archive := zip.NewWriter(file)
	entry, err := archive.Create("META-INF/MANIFEST.MF")
	if err == nil {
		_, err = entry.Write([]byte(manifest))
	}
	for _, dir := range dirs {
		dir = filepath.Join(buildDir, dir)
		err = errors.Join(err, os.MkdirAll(dir, 0o700), archive.AddFS(os.DirFS(dir)))
	}
	return errors.Join(err, archive.Close(), file.Close())
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
