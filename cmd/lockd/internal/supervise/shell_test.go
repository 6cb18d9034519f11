//go:build unix

package supervise

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

func writeProgram(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

// removeShell simulates an image without a shell. The test must not be parallel.
func removeShell(t *testing.T) {
	t.Setenv("SHELL", "")
	previous := systemShell
	systemShell = "/missing/sh"
	t.Cleanup(func() { systemShell = previous })
}

func TestCommandStringUsesUsableShell(t *testing.T) {
	zsh := writeProgram(t, "zsh", "")
	for shell, want := range map[string]string{
		zsh: zsh, "": "/bin/sh", "/missing/bash": "/bin/sh",
		writeProgram(t, "nologin", ""): "/bin/sh", writeProgram(t, "true", ""): "/bin/sh",
	} {
		t.Setenv("SHELL", shell)
		if got := ShellCommand("job"); !slices.Equal(got, []string{want, "-c", "job"}) {
			t.Errorf("SHELL=%s: got %q, want the shell %s", shell, got, want)
		}
	}
}

func TestPlainCommandsNeedNoShell(t *testing.T) {
	removeShell(t)
	for script, want := range map[string][]string{
		" true\n":                      {"true"},
		"true  http://a/b?c=d#e":       {"true", "http://a/b?c=d#e"},
		`true -H 'a: $b' "c's;"d '' e`: {"true", "-H", "a: $b", "c's;d", "", "e"},
	} {
		if got, err := CheckCommand(t.Context(), script); err != nil || !slices.Equal(got, want) {
			t.Errorf("CheckCommand(%q) = %q, %v; want %q", script, got, err, want)
		}
		if got := ShellCommand(script); !slices.Equal(got, want) {
			t.Errorf("ShellCommand(%q) = %q, want %q", script, got, want)
		}
	}
}

func expectCheckErrors(t *testing.T, wantErrors map[string]string) {
	t.Helper()
	for script, want := range wantErrors {
		_, err := CheckCommand(t.Context(), script)
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got error %v, want %q", script, err, want)
		}
	}
}

func TestCheckThatNeedsMissingShellIsRejected(t *testing.T) {
	removeShell(t)
	expectCheckErrors(t, map[string]string{
		"true | true":         "'|' requires a shell, and /missing/sh is missing",
		`true "$LOCKD_TOKEN"`: "'$' requires a shell",
		"A=b true":            "'=' requires a shell",
		"true\nfalse":         "requires a shell",
		"true 'a":             "quote is not closed",
		"exit 0":              "exit: command not found",
		writeProgram(t, "healthy.sh", "#!/missing/sh\n"): `interpreter "/missing/sh" not found`,
		writeProgram(t, "plain.sh", "true\n"):            `interpreter "/missing/sh" not found`,
	})
}

func TestShellValidatesCheck(t *testing.T) {
	tier.System(t)
	expectCheckErrors(t, map[string]string{
		"exit 0": "", "[ -e file ]": "", "! false": "", "A=b true": "", "no-such-program || true": "",
		"no-such-program -v": "no-such-program: command not found",
		"/dev/null":          "cannot execute",
		"if true; then":      "yntax",
	})
}
