package access

import (
	"fmt"
	"sync/atomic"

	"github.com/lockd/lockd/internal/platform/textfile"
)

// File holds the rules that were last loaded successfully from a file.
type File struct {
	path  string
	rules atomic.Pointer[Rules]
}

// Open loads the rules from the file at path.
func Open(path string) (*File, error) {
	f := &File{path: path}
	return f, f.Reload()
}

// Reload reads the file again. If it fails, the previous rules remain in effect.
func (f *File) Reload() error {
	text, err := textfile.Read(f.path)
	if err != nil {
		return err
	}
	rules, err := Parse(text)
	if err != nil {
		return fmt.Errorf("%s: %w", f.path, err)
	}
	f.rules.Store(rules)
	return nil
}

// Rules returns the current rules.
func (f *File) Rules() *Rules { return f.rules.Load() }
