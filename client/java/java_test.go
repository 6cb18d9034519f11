//go:build unix

package java_test

import (
	"bufio"
	"context"
	"encoding/json"
	"encoding/xml"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/clients"
	"github.com/lockd/lockd/internal/test/jvm"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// junitTimeout limits the JVM that runs the JUnit tests. Each test also has a limit of one minute.
const junitTimeout = 4 * time.Minute

func TestScenarios(t *testing.T) {
	tier.System(t)
	jar := build(t)
	archive := filepath.Join(t.TempDir(), "driver.jsa")
	archiveClasses(t, driverCommand(jar, "-XX:ArchiveClassesAtExit="+archive))
	clients.Run(t, driverCommand(jar, "-XX:SharedArchiveFile="+archive)...)
}

// driverCommand returns the command line of the driver, with one additional flag for the JVM.
func driverCommand(jar, flag string) []string {
	// By default, the JVM writes its warnings to standard output, between the driver's responses.
	logging := []string{"-Xlog:disable", "-Xlog:all=warning:stderr"}
	return slices.Concat([]string{"java"}, jvm.Flags(), logging, []string{flag, "-jar", jar})
}

// archiveClasses runs a driver that acquires one lock, and that saves its loaded classes when it
// exits. The archive saves a third of the startup time of each later driver.
func archiveClasses(t *testing.T, command []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	node := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.Memory, c.DataDir = true, "" })
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stderr = &stderr
	stdin, err := cmd.StdinPipe()
	check(t, err)
	stdout, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	requests, responses := json.NewEncoder(stdin), bufio.NewScanner(stdout)
	for _, request := range []clients.Request{
		{ID: 1, Op: "connect", Endpoints: node.Endpoints(), TTLMillis: time.Minute.Milliseconds()},
		{ID: 2, Op: "lock", Names: []string{"a"}},
		{ID: 3, Op: "release", TargetID: 2},
		{ID: 4, Op: "close"},
	} {
		// The scenarios check the responses, and Wait reports a driver that has failed.
		_ = requests.Encode(request)
		responses.Scan()
	}
	_ = stdin.Close()
	if err := cmd.Wait(); err != nil {
		t.Fatalf("archive the classes of the driver: %v\n%s", err, &stderr)
	}
}

// TestJUnit has a subtest for each test class, such as TestJUnit/HoldTest. The selected classes and
// their methods run concurrently in one JVM.
func TestJUnit(t *testing.T) {
	tier.System(t)
	jar := build(t)
	env := junitEnv(t)
	var selected []string
	dir := t.TempDir()
	// The parallel subtests continue after this function has returned, when selected is complete.
	run := sync.OnceValue(func() []testCase { return runJUnit(t, jar, dir, env, selected) })
	for _, class := range findTestClasses(t) {
		t.Run(strings.TrimPrefix(path.Ext(class), "."), func(t *testing.T) {
			selected = append(selected, class)
			t.Parallel()
			reportClass(t, class, run())
		})
	}
}

var testAnnotation = regexp.MustCompile(`(?m)^\s*@(Test|ParameterizedTest|RepeatedTest|TestFactory|TestTemplate)\b`)

// findTestClasses returns the qualified names of the classes that end in Test.
func findTestClasses(t *testing.T) (classes []string) {
	t.Helper()
	const root = "src/test/java"
	files, err := findSources(root)
	check(t, err)
	for _, file := range files {
		source, err := sources.ReadFile(file)
		check(t, err)
		if strings.HasSuffix(file, "Test.java") {
			name := strings.TrimSuffix(strings.TrimPrefix(file, root+"/"), ".java")
			classes = append(classes, strings.ReplaceAll(name, "/", "."))
		} else if testAnnotation.Match(source) {
			t.Errorf("the tests in %s do not run, because its name does not end in Test.java", file)
		}
	}
	if len(classes) == 0 {
		t.Fatalf("%s has no test classes", root)
	}
	return classes
}

// junitEnv returns the environment of the JUnit tests. A client that bypasses the node of its test
// finds no cluster.
func junitEnv(t *testing.T) []string {
	t.Helper()
	for _, file := range []string{"README.md", "../messages.md"} {
		_, _ = os.Stat(file) // only the JVM reads the file, but the test cache must track it
	}
	binary := testcluster.Binary(t)
	unused := testcluster.ReserveLoopback(t) + ":26999"
	return append(os.Environ(), "LOCKD_BINARY="+binary, "LOCKD_ENDPOINTS="+unused, "LOCKD_HTTP="+unused)
}

// A testCase is the result of a test method in JUnit's XML report.
type testCase struct {
	Class    string   `xml:"classname,attr"`
	Name     string   `xml:"name,attr"`
	Seconds  float64  `xml:"time,attr"`
	Failures []string `xml:"failure"`
	Errors   []string `xml:"error"`
	Skips    []string `xml:"skipped"` // the reason of a disabled test, or the exception of an aborted one
}

// runJUnit runs test classes and returns their results. It writes the report to dir. It runs on the
// goroutine of a subtest, so it must not call t.Fatal.
func runJUnit(t *testing.T, jar, dir string, env, classes []string) []testCase {
	t.Helper()
	args := slices.Concat(jvm.Flags(), []string{
		// On two CPUs, JDK 17 would otherwise run no asynchronous stage on the common pool.
		"-Djava.util.concurrent.ForkJoinPool.common.parallelism=4",
		"-ea", "-cp", jar + ":" + strings.Join(libraries, ":"), "org.junit.platform.console.ConsoleLauncher",
		"--disable-banner", "--disable-ansi-colors", "--details=none", "--reports-dir=" + dir,
		"--config=junit.jupiter.execution.parallel.enabled=true",
		"--config=junit.jupiter.execution.parallel.mode.default=concurrent",
		"--config=junit.jupiter.execution.parallel.config.strategy=fixed",
		"--config=junit.jupiter.execution.parallel.config.fixed.parallelism=8", // the tests mostly wait
		// Without a maximum, the pool adds a thread for each test that waits for a future.
		"--config=junit.jupiter.execution.parallel.config.fixed.max-pool-size=8",
		"--config=junit.jupiter.execution.timeout.default=1m",
	})
	for _, class := range classes {
		args = append(args, "--select-class="+class)
	}
	ctx, cancel := context.WithTimeout(t.Context(), junitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "java", args...)
	cmd.Env = env
	// SIGQUIT prints the stacks of all threads. The JVM is killed after the delay.
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) }
	cmd.WaitDelay = 5 * time.Second
	out, err := cmd.CombinedOutput()
	// The summary comes first, because hundreds of lines of expected warnings precede it in out.
	log, failures, hasFailures := strings.Cut(string(out), "\nFailures (")
	if hasFailures {
		t.Errorf("Failures (%s", failures)
	}
	if err != nil {
		t.Errorf("java: %v", err)
	}
	t.Log(log)
	var report struct {
		Cases []testCase `xml:"testcase"`
	}
	text, err := os.ReadFile(filepath.Join(dir, "TEST-junit-jupiter.xml"))
	if err == nil {
		err = xml.Unmarshal(text, &report)
	}
	if err != nil {
		t.Errorf("read the JUnit report: %v", err)
	}
	return report.Cases
}

// defaultReason matches the text that JUnit supplies if a test is disabled or aborted without a
// reason.
var defaultReason = regexp.MustCompile(
	`(^|is @Disabled|Exception|Assumption failed(: assumption is not \w+)?)$`)

// reportClass reports the results of a class and its nested classes.
func reportClass(t *testing.T, class string, results []testCase) {
	t.Helper()
	var ran int
	for _, c := range results {
		if outer, _, _ := strings.Cut(c.Class, "$"); outer != class {
			continue
		}
		problems := slices.Concat(c.Failures, c.Errors)
		switch {
		case len(problems) > 0:
			ran++
			summary, _, _ := strings.Cut(strings.TrimSpace(problems[0]), "\n\tat ")
			t.Errorf("%s: %s", c.Name, summary) // the output of the JVM has the stack trace
		case len(c.Skips) > 0:
			reason, _, _ := strings.Cut(strings.TrimSpace(c.Skips[0]), "\n")
			if defaultReason.MatchString(reason) {
				t.Errorf("%s was skipped without a reason: %s", c.Name, reason)
			} else {
				t.Logf("%s was skipped: %s", c.Name, reason)
			}
		default:
			ran++
			t.Logf("%s passed in %.2f s", c.Name, c.Seconds)
		}
	}
	if ran == 0 {
		t.Error("no test ran")
	}
}
