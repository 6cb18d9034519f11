//go:build linux

package fencing_test

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/integrations/internal/check"
)

func requirePrograms(t *testing.T, programs ...string) {
	t.Helper()
	for _, program := range programs {
		check.Command(t, program)
	}
}

// skipOnError skips the test if err, which reports a missing prerequisite, is not nil. In CI, it
// fails the test instead.
func skipOnError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		check.Missing(t, err.Error())
	}
}

// example returns the code block in docs/fencing.md that contains text. Exactly one block must
// match.
func example(t *testing.T, text string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/fencing.md")
	check.OK(t, err)
	var found []string
	for _, block := range regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		if strings.Contains(block[1], text) {
			found = append(found, block[1])
		}
	}
	if len(found) != 1 {
		t.Fatalf("found %d examples containing %q, want 1", len(found), text)
	}
	return found[0]
}

func TestGoExamplesMatchTestCode(t *testing.T) {
	for text, file := range map[string]string{
		"guard.SetHeader": "http_test.go",
		"var gate":        "http_test.go",
		"guard.Object{":   "object_test.go",
		"guard.WithFile":  "file_test.go",
	} {
		source, err := os.ReadFile(file)
		check.OK(t, err)
		if !strings.Contains(strings.ReplaceAll(string(source), "\t", ""),
			strings.ReplaceAll(example(t, text), "\t", "")) {
			t.Errorf("%s does not contain the documented example for %s", file, text)
		}
	}
}

// shell runs scripts in a directory. It uses a minimal environment so that psql and curl cannot
// connect to the user's own servers.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

func (s shell) command(token uint64, script string) *exec.Cmd {
	cmd := exec.CommandContext(s.t.Context(), "sh", "-c", script)
	cmd.Dir = s.dir
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir, fmt.Sprint("LOCKD_TOKEN=", token)},
		s.env...)
	return cmd
}

// startServer starts cmd and waits until ready returns nil. The command must have been created with
// the test's context.
func startServer(t *testing.T, cmd *exec.Cmd, ready func() error) {
	t.Helper()
	cmd.Stderr = t.Output()
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = time.Minute
	check.OK(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	timeout := time.After(time.Minute)
	for err := ready(); err != nil; err = ready() {
		select {
		case <-timeout:
			t.Fatalf("%s did not become ready: %v", cmd.Path, err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}
