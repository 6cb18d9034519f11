package releases_test

import (
	"bufio"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/internal/test/docgen"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// A language describes how to check the code and the API names of one client library.
type language struct {
	directory string   // below client/
	fences    []string // languages of its code blocks
	mainFile  string
	// program matches the code blocks that are complete programs.
	program *regexp.Regexp
	// wrap turns a code block into a source file.
	wrap func(block string) string
	// build compiles the files with the client of a tree.
	build func(t *testing.T, tr tree, files sources) build
}

// sources maps paths to file contents. Each example and each code block has its own directory.
type sources map[string]string

// A build is the result of compiling the sources.
type build struct {
	errors  []string                  // each starts with the path of a file
	names   []string                  // the client's public names, such as "client.Lock.Token"
	command func(dir string) []string // returns the command line of a program
}

// compiles reports whether the files in dir have no errors.
func (b build) compiles(dir string) bool {
	return !slices.ContainsFunc(b.errors, func(e string) bool { return strings.HasPrefix(e, dir+"/") })
}

// check compiles the release's examples and code blocks with both clients, and runs the programs
// among them against a current node.
func (l language) check(m *manual, t *testing.T) []string {
	files, programs := l.collect(m, t)
	// A syntax error in one block can keep a compiler from checking the types of all others.
	files["canary/"+l.mainFile] = l.wrap("client.noSuchMethod();\n")
	released, current := l.build(t, m.release, files), l.build(t, m.current, files)
	if !strings.Contains(strings.Join(current.errors, "\n"), "noSuchMethod") || len(released.names) == 0 {
		t.Fatalf("the compiler missed a planted error, or the client has no names: %q", current.errors)
	}

	findings := subtract(current.errors, released.errors)
	host := startNode(t, m.current.binary)
	for _, dir := range programs {
		if !released.compiles(dir) {
			t.Errorf("%s does not compile with its own release: %q", dir, released.errors)
			continue
		}
		source := files[dir+"/"+l.mainFile]
		if err := runProgram(t, host, dir, source, released.command(dir)); err != nil {
			t.Errorf("%s fails with the released client and a current node: %v", dir, err)
		}
		if !current.compiles(dir) {
			continue
		}
		if err := runProgram(t, host, dir, source, current.command(dir)); err != nil {
			findings = append(findings, fmt.Sprintf("%s fails: %v", dir, err))
		}
	}
	t.Logf("compared %d files and %d names, and ran %q", len(files), len(released.names), programs)

	for _, name := range subtract(released.names, current.names) {
		// The members of a removed type are not reported separately.
		owner := strings.TrimSuffix(name, path.Ext(name))
		if slices.Contains(current.names, owner) && l.isShown(m, name) {
			findings = append(findings, name+" no longer exists")
		}
	}
	return findings
}

// collect returns the release's examples and code blocks, and the directories of the programs.
func (l language) collect(m *manual, t *testing.T) (files sources, programs []string) {
	files = sources{}
	for _, file := range glob(t, m.release.dir, "examples/*/*"+path.Ext(l.mainFile)) {
		if path.Base(file) != "main_test.go" { // these tests use internal packages
			files[file] = readFile(t, m.release.dir, file)
		}
		if path.Base(file) == l.mainFile {
			programs = append(programs, path.Dir(file))
		}
	}
	examples := slices.Collect(maps.Values(files))
	for page, text := range m.pages {
		for _, b := range docgen.Parse(text) {
			if !slices.Contains(l.fences, b.Language) {
				continue
			}
			if slices.ContainsFunc(examples, b.IsExcerptOf) {
				continue
			}
			dir := fmt.Sprintf("%s_%d", strings.NewReplacer("/", "_", "-", "_", ".", "_").Replace(page), b.Line)
			files[dir+"/"+l.mainFile] = l.wrap(b.Text)
			if l.program.MatchString(b.Text) {
				programs = append(programs, dir)
			}
		}
	}
	return files, programs
}

var (
	spanPattern = regexp.MustCompile("`([^`\n]+)`")
	// Unlike a command line or a path, an API name has no spaces or slashes before its arguments.
	apiNamePattern = regexp.MustCompile(`^@?[\w.]+([(=:].*)?$`)
)

// isShown reports whether the last part of a name is in the prose or a table of a page about its
// package. The pages rarely qualify a name.
func (l language) isShown(m *manual, name string) bool {
	word := regexp.MustCompile(`\b` + strings.TrimPrefix(path.Ext(name), ".") + `\b`)
	isMention := func(span string) bool { return apiNamePattern.MatchString(span) && word.MatchString(span) }
	isEmbeddingAPI := l.directory == "go" && strings.HasPrefix(name, "lockd.")
	for page, text := range m.pages {
		switch {
		case strings.HasPrefix(page, "client/") && page != "client/"+l.directory+"/README.md":
		case isEmbeddingAPI && !strings.Contains(strings.ToLower(text), "embed"):
		case slices.ContainsFunc(findAll(spanPattern, text), isMention):
			return true
		}
	}
	return false
}

// runProgram runs an example or a code block against the node at host.
func runProgram(t *testing.T, host, dir, source string, args []string) error {
	if strings.Contains(source, `flag.String("endpoints"`) {
		args = append(args, "-endpoints", host+":7400")
	}
	switch dir {
	case "examples/embedded":
		args = append(args, "-host", testcluster.ReserveLoopback(t), "-data-dir", t.TempDir())
	case "examples/lease":
		reference, err := runUntilDone(t, host, append(args, "begin"))
		if err != nil {
			return err
		}
		args = append(args, "finish", strings.TrimSpace(reference))
	}
	_, err := runUntilDone(t, host, args)
	return err
}

// servingPattern matches the output of the programs that run until they are stopped.
var servingPattern = regexp.MustCompile(`is the leader|(working|leading) with token|jobs running`)

// runUntilDone runs a program and returns its output. The program must either print something and
// exit successfully, or start serving and end after SIGTERM.
func runUntilDone(t *testing.T, host string, args []string) (string, error) {
	cmd := command(t, t.TempDir(), args...)
	cmd.Env = append(cmd.Env, "LOCKD_ENDPOINTS="+host+":7400", "OTEL_TRACES_EXPORTER=none")
	var stdout, stderr strings.Builder
	cmd.Stderr = &stderr
	pipe, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	var isStopped bool
	for lines := bufio.NewScanner(pipe); lines.Scan(); {
		stdout.WriteString(lines.Text() + "\n")
		if !isStopped && servingPattern.MatchString(lines.Text()) {
			isStopped = true
			_ = cmd.Process.Signal(syscall.SIGTERM) // fails if the program has just finished
		}
	}
	err = cmd.Wait()
	status, _ := cmd.ProcessState.Sys().(syscall.WaitStatus)
	isTerminated := status.Signal() == syscall.SIGTERM || status.ExitStatus() == 128+int(syscall.SIGTERM)
	if (err == nil && stdout.Len() > 0) || (isStopped && isTerminated) {
		return stdout.String(), nil
	}
	return "", fmt.Errorf("%v with the output:\n%s%s", cmd.ProcessState, &stdout, &stderr)
}

// write writes the files to a new directory, which it returns.
func (s sources) write(t *testing.T) string {
	dir := t.TempDir()
	for file, text := range s {
		writeFile(t, dir, file, text)
	}
	return dir
}
