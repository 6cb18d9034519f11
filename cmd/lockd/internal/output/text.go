package output

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// Sanitize replaces control characters and bidirectional marks with spaces, so that untrusted text
// cannot manipulate a terminal.
func Sanitize(s string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsGraphic(r) {
			return ' '
		}
		return r
	}, s)
}

// FormatValue returns a lock's value as sanitized text, or its size if it is not valid UTF-8.
func FormatValue(v []byte) string {
	if !utf8.Valid(v) {
		return fmt.Sprintf("%d bytes", len(v))
	}
	return Sanitize(string(v))
}

// Wrap breaks text at spaces into lines of at most width columns. It does not split long words.
func Wrap(text string, width int) []string {
	var lines []string
	var line string
	for word := range strings.FieldsSeq(text) {
		if line != "" && len(line)+1+len(word) > width {
			lines, line = append(lines, line), ""
		}
		if line != "" {
			line += " "
		}
		line += word
	}
	return append(lines, line)
}

// Plural returns n followed by the singular or the plural form of a noun.
func Plural(n int, singular, pluralForm string) string {
	if n == 1 {
		return "1 " + singular
	}
	return fmt.Sprintf("%d %s", n, pluralForm)
}

// OrDash returns s, or "-" if s is empty.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// FormatBytes formats a size in binary units.
func FormatBytes(n int64) string {
	switch {
	case n < 1<<10:
		return fmt.Sprintf("%d B", n)
	case n < 1<<20:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	case n < 1<<30:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	default:
		return fmt.Sprintf("%.2f GiB", float64(n)/(1<<30))
	}
}

// FormatCommand returns the command line that runs a lockd command on the named lock.
func FormatCommand(command, name string, flags ...string) string {
	args := slices.Concat([]string{textvalue.ShellQuote(name)}, flags)
	if strings.HasPrefix(name, "-") {
		args = slices.Concat(flags, []string{"--", textvalue.ShellQuote(name)})
	}
	return "lockd " + command + " " + strings.Join(args, " ")
}

// Paragraph returns text as lines that follow an empty line, or "" if text is empty.
func Paragraph(text string) string {
	if text == "" {
		return ""
	}
	return "\n" + text + "\n"
}

// WrapText sanitizes text and breaks it into lines of at most width columns.
func WrapText(text string, width int) string {
	return strings.Join(Wrap(Sanitize(text), width), "\n")
}
