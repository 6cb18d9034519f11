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

func need(t *testing.T, programs ...string) {
	t.Helper()
	for _, program := range programs {
		check.Command(t, program)
	}
}

// skipOn skips a test for which the machine lacks something. In CI it fails.
func skipOn(t *testing.T, lack error) {
	t.Helper()
	if lack != nil && os.Getenv("CI") != "true" {
		t.Skip(lack)
	}
	check.OK(t, lack)
}

// example returns the one code block of the page that contains a text.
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
		t.Fatalf("%d examples contain %q", len(found), text)
	}
	return found[0]
}

func TestGoExamplesAreThoseOfTheTests(t *testing.T) {
	for text, file := range map[string]string{
		"guard.SetHeader": "http_test.go", "guard.Gate": "http_test.go", "guard.Object": "object_test.go", "guard.WithFile": "file_test.go",
	} {
		source, err := os.ReadFile(file)
		check.OK(t, err)
		if !strings.Contains(strings.ReplaceAll(string(source), "\t", ""), strings.ReplaceAll(example(t, text), "\t", "")) {
			t.Errorf("%s lacks the example with %s", file, text)
		}
	}
}

// shell runs scripts in a directory, without the variables that could lead psql or curl to a server of the user.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

func (s shell) command(token uint64, script string) *exec.Cmd {
	cmd := exec.CommandContext(s.t.Context(), "sh", "-c", script)
	cmd.Dir = s.dir
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir, fmt.Sprint("LOCKD_TOKEN=", token)}, s.env...)
	return cmd
}

// serve starts a server, and waits until ready succeeds. The command's context must be that of the test.
func serve(t *testing.T, cmd *exec.Cmd, ready func() error) {
	t.Helper()
	cmd.Stderr = t.Output()
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = time.Minute
	check.OK(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	limit := time.After(time.Minute)
	for err := ready(); err != nil; err = ready() {
		select {
		case <-limit:
			t.Fatalf("%s does not serve: %v", cmd.Path, err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}
