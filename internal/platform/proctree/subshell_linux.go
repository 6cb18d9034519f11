package proctree

import (
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
)

// The kernel does not show the variables of a subshell. This file finds indirect evidence for a
// subshell that runs no programs, such as the loop in "service | while read line; do ...".

// maxScriptBytes is how much of a script is searched for an export.
const maxScriptBytes = 1 << 20

// isSubshell reports whether p is a fork of the script. It is safe to call during a scan.
func (f *family) isSubshell(p process) bool {
	return p.forked && p.image != "" && p.image == f.scriptImage
}

// readsFromProgram reports whether the standard input of p is a new pipe from a program whose
// environment is visible. That program is not a member if it was orphaned between two scans.
func (f *family) readsFromProgram(p process, candidates []process, environments map[int]string) bool {
	input := p.file(0)
	if !strings.HasPrefix(input, "pipe:") || slices.Contains(f.scriptFiles, input) {
		return false
	}
	return slices.ContainsFunc(candidates, func(m process) bool {
		if m.forked || m.loading || !strings.Contains(environments[m.pid], "=") {
			return false
		}
		return m.file(1) == input || m.file(2) == input
	})
}

// hasExportCommand reports whether the text of a script exports the variable of envEntry. In such a
// script, a program without the variable was exempted, and is no evidence about other processes.
func hasExportCommand(script process, envEntry string) bool {
	name, _, _ := strings.Cut(envEntry, "=")
	export := regexp.MustCompile(`\bexport\b[^;\n]*\b` + regexp.QuoteMeta(name) + `\b`)
	// The text is the argument of -c, or a file that dash keeps open as 10 and bash as 255.
	return slices.ContainsFunc([]string{"cmdline", "fd/10", "fd/255"}, func(source string) bool {
		return export.Match(readScript(script.path(source)))
	})
}

// readScript returns the start of a regular file, or nil. Reading a pipe would consume its data.
func readScript(path string) []byte {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer func() { _ = file.Close() }()
	text, _ := io.ReadAll(io.LimitReader(file, maxScriptBytes))
	return text
}
