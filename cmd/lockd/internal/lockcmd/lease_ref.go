package lockcmd

import (
	"cmp"
	"context"
	"errors"
	"path"
	"strings"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
)

// withLease calls f with the lease in the REFERENCE argument.
//
// A reference ends with a lock name. If a script does not quote it, the shell splits the name at
// spaces and expands wildcards. withLease first joins the words again. If that does not restore the
// name, it finds the lock by the token. A request with a wrong name has no effect.
func withLease(
	ctx context.Context,
	c *command.Context,
	f func(context.Context, *client.Client, client.LeaseRef) error,
) error {
	ref, words, err := parseLeaseRef(c)
	if err != nil {
		return err
	}
	call := func(ctx context.Context, cl *client.Client) error { return f(ctx, cl, ref) }
	err = c.Query(ctx, call)
	mayBeWrongName := errors.Is(err, client.ErrNotHeld) || errors.Is(err, client.ErrNotFound) ||
		(errors.Is(err, client.ErrInvalid) && len(words) > 1) // an expanded name can be too long
	// A first word that contains a space was quoted, so it has the complete name.
	if mayBeWrongName && !strings.Contains(words[0], " ") {
		switch name := findLeaseName(ctx, c, ref.Token, words); {
		case name == "" || name == ref.Name:
		case isExpansion(name, words):
			ref.Name = name
			return c.Query(ctx, call)
		case c.Line.UnknownFlag == nil:
			return c.UsageErrorf("the reference is for %q, but the arguments are %q; quote the reference and "+
				"remove any other argument", name, words)
		}
	}
	if err != nil && c.Line.UnknownFlag != nil {
		return c.Line.UnknownFlag
	}
	return err
}

// parseLeaseRef parses the arguments as one reference. It also returns the words of the lock name.
func parseLeaseRef(c *command.Context) (ref client.LeaseRef, words []string, err error) {
	args := c.PositionalArgs()
	if len(args) == 0 {
		return ref, nil, c.UsageErrorf("missing REFERENCE")
	}
	if ref, err = client.ParseLeaseRef(strings.Join(args, " ")); err != nil {
		return ref, nil, cmp.Or(c.Line.UnknownFlag, invalidLeaseRef(c, args[0], err))
	}
	for _, arg := range args[1:] {
		if _, err := client.ParseLeaseRef(arg); err == nil { // do not print it, because it is a secret
			return ref, nil, c.UsageErrorf("more than one REFERENCE; run the command once for each lease")
		}
	}
	first := strings.TrimRight(strings.SplitN(args[0], ".", 3)[2], "\r\n")
	if len(args) > 1 && strings.Contains(first, " ") {
		return ref, nil, c.UnexpectedArg(args[1], "")
	}
	return ref, append([]string{first}, args[1:]...), nil
}

// invalidLeaseRef returns the usage error for an argument that is not a reference.
func invalidLeaseRef(c *command.Context, arg string, err error) error {
	if c.Flags.Command.Name != "release" {
		return c.UsageErrorf("%v", err)
	}
	if arg == "" || strings.Contains(arg, ".") { // possibly a damaged reference, which is a secret
		arg = "NAME"
	}
	return c.UsageErrorf("%v\nwithout the reference, verify that the owner has finished and run: %s",
		err, output.FormatCommand("break", arg, "--now"))
}

// findLeaseName returns the name of a lock that starts with the first of words and was granted
// with token, preferably one that expands to words. It returns "" if the search finds none.
func findLeaseName(ctx context.Context, c *command.Context, token uint64, words []string) (name string) {
	// If the search fails, the caller reports its original error.
	_ = c.Query(ctx, func(ctx context.Context, cl *client.Client) error {
		isHeld := func(name string) bool {
			check, err := cl.CheckToken(ctx, name, token)
			return err == nil && check.Validity == client.TokenValid
		}
		for s, err := range cl.List(ctx, words[0]+" ") {
			if err != nil {
				return err
			}
			if isExpansion(s.Name, words) && isHeld(s.Name) {
				name = s.Name
				return nil
			}
			if s.Newest == token {
				name = s.Name
			}
		}
		if name == "" && len(words) > 1 && isHeld(words[0]) {
			name = words[0]
		}
		return nil
	})
	return name
}

// isExpansion reports whether a shell can turn the unquoted name into words. The first word is
// never expanded, because no file name starts with the lease ID.
func isExpansion(name string, words []string) bool {
	first, rest, _ := strings.Cut(name, " ")
	if first != words[0] {
		return false
	}
	words = words[1:]
	patterns := strings.FieldsFunc(rest, func(r rune) bool { return r == ' ' })
	// reachable[i] reports whether the patterns so far can produce exactly words[:i].
	reachable := make([]bool, len(words)+1)
	reachable[0] = true
	for _, pattern := range patterns {
		next := make([]bool, len(reachable))
		isWildcard := strings.ContainsAny(pattern, "*?[")
		for i, word := range words {
			matches, _ := path.Match(strings.ReplaceAll(pattern, "[!", "[^"), word)
			next[i+1] = (reachable[i] && word == pattern) || (isWildcard && matches && (reachable[i] || next[i]))
		}
		reachable = next
	}
	return reachable[len(words)]
}
