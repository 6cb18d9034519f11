package installed

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
)

// ErrUnexpanded is wrapped by the error of [Read] if a setting depends on a specifier or an escape
// sequence that this package cannot expand.
var ErrUnexpanded = errors.New("cannot expand")

// substitution matches specifiers such as %H, and C escapes such as \x20. It also matches an
// escaped backslash, so that the next character does not count as escaped.
var substitution = regexp.MustCompile(`%[%A-Za-z0-9]|\\[\\abfnrtvsxuU0-7]`)

// specifiers maps the substitutions in a unit file to their values.
type specifiers map[string]string

// newSpecifiers returns the values that the system manager uses for a unit without an instance
// name. See "Specifiers" in systemd.unit(5).
func newSpecifiers(unit string) specifiers {
	prefix := strings.TrimSuffix(unit, ".service")
	s := specifiers{
		`\\`: `\\`, "%%": "%", "%n": unit, "%N": prefix, "%p": prefix, "%i": "", "%I": "",
		"%C": "/var/cache", "%E": "/etc", "%L": "/var/log", "%S": "/var/lib", "%t": "/run",
		"%d": "/run/credentials/" + unit,
		"%h": "/root", "%u": "root", "%U": "0", "%g": "root", "%G": "0", // regardless of User=
	}
	if host, err := os.Hostname(); err == nil {
		s["%H"] = host
		s["%l"], _, _ = strings.Cut(host, ".")
	}
	if id, err := os.ReadFile("/etc/machine-id"); err == nil {
		s["%m"] = strings.TrimSpace(string(id))
	}
	return s
}

// expand replaces the specifiers in text, which is part of file. An unknown one remains in the
// result, and is reported in the error.
func (s specifiers) expand(text, file string) (expanded string, err error) {
	expanded = substitution.ReplaceAllStringFunc(text, func(match string) string {
		value, ok := s[match]
		if !ok {
			err = fmt.Errorf("%w %s in %s", ErrUnexpanded, match, file)
			return match
		}
		return value
	})
	return expanded, err
}
