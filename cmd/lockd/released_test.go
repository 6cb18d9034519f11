package main

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

// surface returns every command, and with each its flags and variables, a line for each.
func surface(path string, flags []cli.Flag, commands []*cli.Command) (lines []string) {
	lines = append(lines, path)
	for _, f := range flags {
		for _, name := range f.Names() {
			lines = append(lines, path+" "+dashed(name))
		}
		if f, ok := f.(cli.DocGenerationFlag); ok {
			for _, v := range f.GetEnvVars() {
				lines = append(lines, path+" $"+v)
			}
		}
	}
	for _, c := range commands {
		lines = append(lines, surface(path+" "+c.Name, c.Flags, c.Subcommands)...)
	}
	return lines
}

func dashed(name string) string {
	if len(name) == 1 {
		return "-" + name
	}
	return "--" + name
}

// TestReleased requires every command, flag, variable and exit code of the released commit: scripts are written against them.
func TestReleased(t *testing.T) {
	released, err := os.ReadFile("testdata/released.txt")
	if err != nil {
		t.Fatal(err)
	}
	app := newProgram(nil, io.Discard, io.Discard).app()
	now := map[string]bool{}
	for _, line := range surface("lockd", app.Flags, app.Commands) {
		now[line] = true
	}
	for line := range strings.Lines(string(released)) {
		if line = strings.TrimSpace(line); !strings.HasPrefix(line, "#") && !now[line] {
			t.Errorf("%s is gone", line)
		}
	}
	codes := [...]int{exit.Failure, exit.Usage, exit.Unavailable, exit.NotAcquired, exit.LockLost, exit.Denied, exit.NotExecutable, exit.NotFound, exit.SignalBase}
	if codes != [...]int{1, 2, 69, 75, 76, 77, 126, 127, 128} {
		t.Errorf("exit codes have changed: %v", codes)
	}
}
