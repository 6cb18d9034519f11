package textfile

import (
	"regexp"
	"strings"
)

var (
	unquotedIPv6 = regexp.MustCompile(`(:\s+\[?|^\s*-\s+|,\s*|=)\[[[:xdigit:]]*:[[:xdigit:]]*:[^\]]*\]`)
	notYAML      = regexp.MustCompile(`^(export +)?[\w-]+(\s*=|:\S)`)
)

// FindPasteDamage looks for the usual results of copying text into a YAML file from a web page, a
// template or a command line, which produce confusing syntax errors. It returns the first affected
// line, starting at 1, and a message with the remedy. It returns 0 if it finds none.
func FindPasteDamage(text []byte) (line int, message string) {
	for content := range strings.Lines(string(text)) {
		line++
		content, _, _ = strings.Cut(content, "#")
		switch {
		case strings.HasPrefix(content, "```"):
			return line, "unexpected Markdown code fence; delete the lines that start with ```"
		case strings.Contains(content, "\u00a0"):
			return line, "unexpected no-break space (U+00A0); replace it with a space"
		case notYAML.MatchString(content):
			return line, `write "key: value", with a colon and a space`
		case strings.ContainsAny(content, `"'`): // the following text is valid in quotes
		case unquotedIPv6.MatchString(content):
			return line, `put an IPv6 address in quotes, as in "[::1]:7400"`
		case strings.Contains(content, "{{"), strings.Contains(content, "[") && strings.Contains(content, "${"):
			return line, "unexpected variable or template, which lockd does not expand"
		}
	}
	return 0, ""
}
