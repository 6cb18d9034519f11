package textfile

import "strings"

// FindPasteDamage looks for the usual results of copying text from a web page or a chat, which
// produce confusing syntax errors. It returns the first affected line, starting at 1, and a message
// with the remedy. It returns 0 if it finds none.
func FindPasteDamage(text []byte) (line int, message string) {
	for content := range strings.Lines(string(text)) {
		line++
		switch content, _, _ = strings.Cut(content, "#"); {
		case strings.HasPrefix(content, "```"):
			return line, "unexpected Markdown code fence; delete the lines that start with ```"
		case strings.Contains(content, "\u00a0"):
			return line, "unexpected no-break space (U+00A0); replace it with a space"
		}
	}
	return 0, ""
}
