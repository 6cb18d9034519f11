package javaproject

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/jvm"
	"github.com/lockd/lockd/internal/test/prereq"
)

// clientDir is relative to a package in the integrations directory.
const clientDir = "../../client/java/src/main/java/io/github/lockd"

// A Project is the Java code of a test package. The first test that needs it compiles it, in one
// run of javac. TestMain must call Remove after the tests.
type Project struct {
	// Libraries are the names of Debian's jars, without the directory and the extension.
	Libraries []string
	// Sources returns the text of each class, by the name of the class.
	Sources func(*testing.T) map[string]string

	once     sync.Once
	dir      string
	compiled bool
}

// Command returns the command line that runs a class. If the JDK or a library is missing, Command
// skips the test, or fails it if CI=true.
func (p *Project) Command(t *testing.T, class string, args ...string) []string {
	t.Helper()
	if _, err := check.Output(check.Command(t, "javac", "--release", "17", "-version")); err != nil {
		prereq.Missing(t, "this test requires JDK 17 or later: "+err.Error())
	}
	var jars []string
	for _, library := range p.Libraries {
		jar := "/usr/share/java/" + library + ".jar"
		if _, err := os.Stat(jar); err != nil {
			prereq.Missing(t, "install the Debian packages that .ci/install lists: "+err.Error())
		}
		jars = append(jars, jar)
	}
	p.once.Do(func() { p.compile(t, jars) })
	if !p.compiled {
		t.Fatal("another test failed to compile the Java programs")
	}
	classPath := strings.Join(append(jars, p.dir), ":")
	return slices.Concat([]string{"java"}, jvm.Flags(), []string{"-cp", classPath, class}, args)
}

func (p *Project) compile(t *testing.T, jars []string) {
	t.Helper()
	var err error
	p.dir, err = os.MkdirTemp("", "lockd-java-") //nolint:usetesting // the classes outlive t
	check.OK(t, err)
	args := []string{"--release", "17", "-encoding", "UTF-8", "-proc:none", "-d", p.dir, "-cp", strings.Join(jars, ":")}
	args = append(args, jvm.CompilerFlags()...)
	for class, source := range p.Sources(t) {
		file := filepath.Join(p.dir, class+".java")
		check.OK(t, os.WriteFile(file, []byte(source), 0o600))
		args = append(args, file)
	}
	check.OK(t, filepath.WalkDir(clientDir, func(file string, _ fs.DirEntry, err error) error {
		if file == clientDir+"/testing" {
			return fs.SkipDir // it requires JUnit
		}
		if filepath.Ext(file) == ".java" {
			args = append(args, file)
		}
		return err
	}))
	check.Run(t, "javac", args...)
	p.compiled = true
}

// Remove deletes the compiled classes.
func (p *Project) Remove() { _ = os.RemoveAll(p.dir) }
