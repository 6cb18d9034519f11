package command

import (
	"strings"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
)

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

// LockOptions returns the client options that the flags select.
func LockOptions(f *cli.Context) []client.Option {
	var options []client.Option
	if f.Bool("shared") {
		options = append(options, client.Shared())
	}
	if f.Bool("any") {
		options = append(options, client.AnyItem())
	}
	if n := f.Int("slots"); n > 0 {
		options = append(options, client.Slots(n))
	}
	if n := f.Int("take"); n > 0 {
		options = append(options, client.SlotCount(n))
	}
	if n := f.Int("priority"); n != 0 {
		options = append(options, client.Priority(n))
	}
	if d := f.Duration("at-least"); d > 0 {
		options = append(options, client.AtLeast(d))
	}
	if f.Bool("retry-failed") {
		options = append(options, client.RetryFailed())
	}
	if d := f.Duration("expect-every"); d > 0 {
		options = append(options, client.ExpectEvery(d))
	}
	if d := f.Duration("lock-delay"); d != 0 {
		options = append(options, client.LockDelay(d))
	}
	if f.IsSet("value") {
		options = append(options, client.Value([]byte(f.String("value"))))
	}
	return options
}
