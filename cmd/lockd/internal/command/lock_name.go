package command

import "strings"

// CheckLockNames returns a usage error if a name is empty. A name with surrounding white space is
// valid, but probably not the lock that the user meant, so it causes a warning.
func (c *Context) CheckLockNames(names ...string) error {
	for _, name := range names {
		if name == "" {
			return c.UsageErrorf(
				"the lock name is empty; if it comes from a shell variable, check that the variable is set")
		}
		if trimmed := strings.TrimSpace(name); trimmed != name {
			c.Warnf("%q starts or ends with white space, so it is not the same lock as %q", name, trimmed)
		}
	}
	return nil
}
