package textvalue

import (
	"regexp"
	"sync"
)

// A Pattern recognizes a common mistake in a value.
type Pattern struct {
	expr  func() *regexp.Regexp
	cause string
}

// NewPattern returns a pattern for the values that match the regular expression expr. The cause
// continues a sentence whose subject is the value. The expression is compiled at its first use,
// because most commands need none.
func NewPattern(expr, cause string) Pattern {
	return Pattern{sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) }), cause}
}

// unprocessed matches text that was meant for a shell, a template engine or a YAML parser. The
// environment files of systemd and Docker pass much of it on unchanged.
var unprocessed = []Pattern{
	NewPattern(`\$[({A-Za-z_]|%[A-Za-z_]{3,}%|(^|/)%[A-Za-z]($|[/:])|\{\{|`+"`.+`",
		"contains a variable or a template, which lockd does not expand"),
	NewPattern(`<[\w .-]+>`, "contains a placeholder; replace it with a value"),
	NewPattern(`^\[?\s*["'“”‘’„]|["'“”‘’]\s*\]?$`, "includes quotation marks, which are part of the value"),
	NewPattern(`\s#`, "includes a comment, which is part of the value; move it to its own line"),
	NewPattern(`^\s|\s$`, "starts or ends with white space, which is part of the value"),
	NewPattern(`[\p{Cf}\p{Cc}\x{a0}]`, "contains an invisible character"),
}

// Mistake returns the reason why text is probably not the name, path or address that the user
// intended, or "" if there is none. The reason continues a sentence whose subject is the value. The
// given patterns apply after those that are mistakes in any value.
func Mistake(text string, patterns ...Pattern) string {
	for _, list := range [][]Pattern{unprocessed, patterns} {
		for _, p := range list {
			if p.expr().MatchString(text) {
				return p.cause
			}
		}
	}
	return ""
}
