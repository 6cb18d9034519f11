package inspectcmd

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
)

// Limits of the search for Redis keys in "lockd why".
const (
	maxPrefixedKeys    = 16
	prefixedKeyTimeout = 500 * time.Millisecond
)

// printAvailableSemaphore explains a semaphore that has a free slot, but rejects other requests.
func (c *cmdContext) printAvailableSemaphore(ctx context.Context, cl *client.Client, e client.Explanation) error {
	name := e.Lock.Name
	job := c.lookUpJob(ctx, cl, name)
	note := "\n" + output.WrapText("The lock is a semaphore, so exclusive and shared requests fail. "+
		"To Redis and Kubernetes clients, it appears to be held.", c.TextWidth()) + "\n"
	if e.Lock.Held > 0 {
		if err := c.printExplanation(e, job, lockview.Shard{}); err != nil {
			return err
		}
		_, err := fmt.Fprint(c.Stdout, note)
		return err
	}
	_, err := fmt.Fprintf(c.Stdout,
		"%q is free: only a request for a slot would be granted\n%sTo make it an ordinary lock, run:\n  %s reset\n%s",
		name, note, output.Sanitize(output.FormatCommand("slots", name)), job.formatStatus(c.TextWidth()))
	if err != nil {
		return err
	}
	return c.printPreviousHold(ctx, cl, name)
}

// printPrefixedKeys refers to the Redis keys that the user may have meant by the name of a free
// lock. A database adds a prefix such as "db2/", and a library adds one such as "mutex:". The
// search is only a hint, so it ends at the first error.
func (c *cmdContext) printPrefixedKeys(ctx context.Context, cl *client.Client, name string) error {
	ctx, cancel := context.WithTimeout(ctx, prefixedKeyTimeout)
	defer cancel()
	var options []client.ReadOption
	if c.Flags.Bool("stale") {
		options = append(options, client.Stale())
	}
	keyPrefix := regexp.MustCompile(`^db\d+/$|:$`)
	var commands []string
	for lock, err := range cl.List(ctx, "", append(options, client.NameContains(name))...) {
		if err != nil || len(commands) == maxPrefixedKeys {
			break
		}
		if prefix, ok := strings.CutSuffix(lock.Name, name); !ok || !keyPrefix.MatchString(prefix) {
			continue
		}
		info, err := cl.Get(ctx, lock.Name, options...)
		if err == nil && len(info.Holders) > 0 && info.Holders[0].IsKey {
			commands = append(commands, output.Sanitize(output.FormatCommand("why", lock.Name)))
		}
	}
	if len(commands) == 0 {
		return nil
	}
	_, err := fmt.Fprintf(c.Stdout,
		"\nA Redis key with this name is held under a database or library prefix. Run:\n  %s\n",
		strings.Join(commands, "\n  "))
	return err
}
