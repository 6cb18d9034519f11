package command

import "strings"

const emptyNameMessage = "the lock name is empty; if it comes from a shell variable, check that the variable is set"

// CheckLockNames returns a usage error if a name is empty. Otherwise it is like WarnAboutLockName.
func (c *Context) CheckLockNames(names ...string) error {
	for _, name := range names {
		if name == "" {
			return c.UsageErrorf(emptyNameMessage)
		}
		c.WarnAboutLockName(name)
	}
	return nil
}

// WarnAboutLockName prints a warning if name is probably not the lock that the user meant. Use it
// in place of CheckLockNames if scripts rely on the command's exit code for an empty name.
func (c *Context) WarnAboutLockName(name string) {
	switch trimmed := strings.TrimSpace(name); {
	case name == "":
		c.Warnf(emptyNameMessage)
	case trimmed != name:
		c.Warnf("%q starts or ends with white space, so it is not the same lock as %q", name, trimmed)
	}
}
