package access

import (
	"fmt"
	"sync/atomic"

	"github.com/lockd/lockd/internal/platform/textfile"
)

// File holds the rules that were last loaded successfully from a file.
type File struct {
	path   string
	checks []func(*Rules) error
	rules  atomic.Pointer[Rules]
}

// Open loads the rules from the file at path. Open and Reload reject the rules if one of the checks
// fails.
func Open(path string, checks ...func(*Rules) error) (*File, error) {
	f := &File{path: path, checks: checks}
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
	for _, check := range f.checks {
		if err := check(rules); err != nil {
			return err
		}
	}
	f.rules.Store(rules)
	return nil
}

// Rules returns the current rules.
func (f *File) Rules() *Rules { return f.rules.Load() }
