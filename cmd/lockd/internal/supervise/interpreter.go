package supervise

import (
	"io"
	"os"
	"runtime"
	"strings"
)

// maxInterpreterLine is the length of the longest "#!" line that Linux reads, in bytes.
const maxInterpreterLine = 256

// ReadInterpreter returns the absolute path in the "#!" line of a script, or "" if it is unknown.
func ReadInterpreter(path string) string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || runtime.GOOS == "windows" {
		return ""
	}
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }()
	head, _ := io.ReadAll(io.LimitReader(f, maxInterpreterLine))
	rest, isScript := strings.CutPrefix(string(head), "#!")
	rest = strings.TrimLeft(rest, " \t")
	end := strings.IndexAny(rest, " \t\n\x00") // a carriage return is part of the path
	if !isScript || end < 0 || rest[0] != '/' {
		return ""
	}
	return rest[:end]
}
