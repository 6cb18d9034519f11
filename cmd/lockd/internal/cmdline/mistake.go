package cmdline

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// A Kind is the kind of a flag's value, as the placeholder in the flag's usage declares it.
type Kind int

// The kinds of values that have their own mistakes.
const (
	KindOther Kind = iota
	KindPath
	KindAddress
	KindHost // an address that never has a port
)

var (
	pathUsage    = regexp.MustCompile("`(FILE|DIRECTORY)`")
	addressUsage = regexp.MustCompile("`(ADDRESS|SEED|URL|(NAME=)?HOST:PORT)`")
)

// KindOf returns the kind of the value of f.
func KindOf(f cli.Flag) Kind {
	switch d, ok := f.(cli.DocGenerationFlag); {
	case ok && pathUsage.MatchString(d.GetUsage()):
		return KindPath
	case ok && addressUsage.MatchString(d.GetUsage()):
		return KindAddress
	case ok && strings.Contains(d.GetUsage(), "`HOST`"):
		return KindHost
	}
	return KindOther
}

var mistakesByKind = map[Kind][]textvalue.Pattern{
	KindPath: {
		textvalue.NewPattern(`^~($|/)`,
			"is in a directory named ~ below the working directory, not in the home directory"),
		textvalue.NewPattern(`^~`, "starts with ~NAME, which lockd does not expand"),
		textvalue.NewPattern(`^\w{2,}://`, "is a URL, but lockd uses it as a local path"),
		textvalue.NewPattern(`\*`, "contains a wildcard, which lockd does not expand"),
		textvalue.NewPattern(`[,;]$`, "ends with a separator, which is part of the path"),
	},
	KindAddress: addressMistakes,
	KindHost:    addressMistakes,
}

var addressMistakes = []textvalue.Pattern{
	textvalue.NewPattern(`;`, "contains a semicolon; separate the items of a list with commas"),
	textvalue.NewPattern(`^[^/]*[^[:ascii:]]`, "contains a character that is not ASCII"),
	textvalue.NewPattern(`^[^:]*:\d+[A-Za-z]\w*$`, "has a letter in its port"),
	textvalue.NewPattern(`^\*(:\w+)?$`, "has the host *; to listen on all interfaces, use 0.0.0.0"),
	textvalue.NewPattern(`(^|=)\d+(\.\d+){3}/\d+`, "has a network prefix length; use only the IP address"),
	textvalue.NewPattern(`(^|=)\d+(\.\d+){4}$`, "has five numbers; put a colon before the port"),
	textvalue.NewPattern(`(^|=)\d+(\.\d+){1,2}(:|$)`, "has too few numbers for an IPv4 address"),
	textvalue.NewPattern(`^\[[^:\]]*\]?$|^[^\[]*\]$`,
		"has the brackets of a list; separate the items only with commas"),
}

// Mistake describes why value is probably not what the user intended, or returns "". The result
// starts with the quoted value, unless that may contain a password.
func (k Kind) Mistake(value string, patterns ...textvalue.Pattern) string {
	isAddress := k == KindAddress || k == KindHost
	if isAddress { // any white space separates addresses
		value = strings.Join(strings.Fields(value), " ")
	}
	cause := textvalue.Mistake(value, slices.Concat(patterns, mistakesByKind[k])...)
	if k == KindAddress && cause == "" {
		cause = missingBrackets(value)
	}
	switch {
	case cause == "":
		return ""
	case isAddress && strings.Contains(value, "@"):
		return "the address " + cause
	}
	return fmt.Sprintf("%q %s", value, cause)
}

// missingBrackets describes the first IPv6 address in a list that needs brackets, or returns "".
func missingBrackets(list string) string {
	for _, address := range SplitAddresses(list) {
		if hint := netaddr.BracketHint(address); hint != "" {
			return "has an IPv6 address without brackets, which cannot have a port; " + hint
		}
	}
	return ""
}

var homePrefix = regexp.MustCompile(`^(~|\$HOME|\$\{HOME\})($|[/\\])`)

// ResolvePath does to a path what a shell would have done: it removes surrounding white space and
// quotes, and expands a leading ~ or $HOME. A path that exists as written is returned unchanged,
// because a node may have its data there.
//
// Other variables are never expanded. A node whose variable was missing at one start would open an
// empty data directory.
func ResolvePath(text string) (string, error) {
	path := strings.TrimSpace(text)
	if n := len(path); n > 2 && path[0] == path[n-1] && strings.ContainsAny(path[:1], `"'`) {
		path = path[1 : n-1]
	}
	home := homePrefix.FindStringSubmatch(path)
	if path == "" || (path == text && home == nil) {
		return text, nil
	}
	if mayExist(text) {
		return text, nil
	}
	if home == nil {
		return path, nil
	}
	dir, err := os.UserHomeDir()
	if err != nil { // systemd does not set HOME for root
		u, errUser := user.Current()
		if errUser != nil || u.HomeDir == "" {
			return text, fmt.Errorf("expand %q: %w; use an absolute path", text, err)
		}
		dir = u.HomeDir
	}
	return dir + path[len(home[1]):], nil
}

// mayExist reports whether path exists, or is in a directory that this user cannot read. An
// unreadable working directory does not count.
func mayExist(path string) bool {
	_, err := os.Lstat(path)
	_, errWorkDir := os.Lstat(".")
	return err == nil || (errors.Is(err, fs.ErrPermission) && errWorkDir == nil)
}
