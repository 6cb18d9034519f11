package installed

import (
	"iter"
	"regexp"
	"strings"
)

// The formats are specified in systemd.syntax(7), and under EnvironmentFile in systemd.exec(5).

const quoted = `"(?:\\.|[^"\\])*"|'[^']*'`

var (
	commentLine    = regexp.MustCompile(`(?m)^[ \t]*[#;].*\n?`)
	quotedOrEscape = regexp.MustCompile(`(?s)` + quoted + `|\\.`)
	unitWord       = regexp.MustCompile(`(?s)(?:` + quoted + `|\\.|\S)+`)
	escape         = regexp.MustCompile(`(?s)\\\n|\\(.)`)
	quotedEscape   = regexp.MustCompile(`\\\n|\\(["\\$\x60])`)
	// In an environment file, quotes are special only at the start of a value.
	envAssignment = regexp.MustCompile(`(?ms)^[ \t]*(\w+)[ \t]*=[ \t]*((?:` + quoted + `)*)((?:\\.|[^\n])*)`)
)

// unitAssignments returns the keys and values in all sections of a unit file.
func unitAssignments(text string) iter.Seq2[string, string] {
	text = strings.ReplaceAll(commentLine.ReplaceAllString(text, ""), "\\\n", " ")
	return func(yield func(key, value string) bool) {
		for line := range strings.Lines(text) {
			key, value, ok := strings.Cut(line, "=")
			if ok && !yield(strings.TrimSpace(key), strings.TrimSpace(value)) {
				return
			}
		}
	}
}

// envAssignments returns the variables in an environment file. Like systemd, it skips other lines.
func envAssignments(text string) map[string]string {
	variables := map[string]string{}
	for _, match := range envAssignment.FindAllStringSubmatch(text, -1) {
		name := match[1]
		inQuotes := match[2]
		rest := match[3]
		variables[name] = unquote(inQuotes) + escape.ReplaceAllString(strings.TrimSpace(rest), "$1")
	}
	return variables
}

// splitWords splits a value of a unit file at unquoted white space.
func splitWords(value string) []string {
	words := unitWord.FindAllString(value, -1)
	for i, word := range words {
		words[i] = unquote(word)
	}
	return words
}

func unquote(text string) string {
	return quotedOrEscape.ReplaceAllStringFunc(text, func(part string) string {
		switch part[0] {
		case '"':
			return quotedEscape.ReplaceAllString(part[1:len(part)-1], "$1")
		case '\'':
			return part[1 : len(part)-1]
		default:
			return part[1:]
		}
	})
}
