package access

import (
	"fmt"
	"sync/atomic"

	"github.com/lockd/lockd/internal/platform/textfile"
)

// File is a file of rules, as it was read last without an error.
type File struct {
	path  string
	rules atomic.Pointer[Rules]
}

// Open reads a file.
func Open(path string) (*File, error) {
	f := &File{path: path}
	return f, f.Reload()
}

// Reload reads the file again. After an error the rules stay as they were.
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

// Rules returns the rules in force.
func (f *File) Rules() *Rules { return f.rules.Load() }
