package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"
)

// PrintJSON writes v to standard output as indented JSON.
func (c *cmdContext) printJSON(v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(c.out, "%s\n", b)
	return err
}

// A List prints items as a table, or as a JSON array with one element per line. JSON is streamed; a
// table is buffered until Flush.
type list struct {
	c     *cmdContext
	table table
	count int
	none  string // message for an empty table on a terminal
}

func (c *cmdContext) list(header ...string) *list {
	return &list{c: c, table: table{head: header}, none: "none"}
}

// Add appends an item. It uses v for JSON output and row for a table.
func (l *list) add(v any, row ...string) error {
	l.count++
	if !l.c.json {
		l.table.rows = append(l.table.rows, row)
		return nil
	}
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	separator := ",\n"
	if l.count == 1 {
		separator = "["
	}
	_, err = fmt.Fprintf(l.c.out, "%s%s", separator, b)
	return err
}

// Flush completes the output.
func (l *list) end() error {
	var err error
	switch {
	case !l.c.json && l.count == 0:
		if isTerminal(l.c.out) { // scripts expect no output for an empty list
			l.c.say("%s", l.none)
		}
	case !l.c.json:
		err = l.table.write(l.c.out, columns(l.c.out))
	case l.count == 0:
		_, err = fmt.Fprintln(l.c.out, "[]")
	default:
		_, err = fmt.Fprintln(l.c.out, "]")
	}
	return err
}

// A Table is a text table whose columns are sized to their content.
type table struct {
	// Header contains the column names, which are printed in uppercase. A lowercase name marks a
	// column that may be truncated.
	head []string
	rows [][]string
}

const (
	gap      = 2  // spaces between columns
	shortest = 12 // minimum width of a truncated column
)

// Write writes the table to w. If width is positive, it truncates the widest truncatable columns
// until the table fits.
func (t *table) write(w io.Writer, width int) error {
	if len(t.rows) == 0 {
		return nil
	}
	widths := make([]int, len(t.head))
	total := -gap
	for i, h := range t.head {
		widths[i] = len(h)
		for _, row := range t.rows {
			widths[i] = max(widths[i], utf8.RuneCountInString(row[i]))
		}
		total += widths[i] + gap
	}
	for width > 0 && total > width {
		widest := -1
		for i, h := range t.head {
			if h == strings.ToLower(h) && widths[i] > shortest && (widest < 0 || widths[i] > widths[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			break
		}
		widths[widest]--
		total--
	}
	var b strings.Builder
	writeRow := func(row []string) {
		var line strings.Builder
		for i, cell := range row {
			fmt.Fprintf(&line, "%-*s", widths[i]+gap, truncate(plain(cell), widths[i]))
		}
		b.WriteString(strings.TrimRight(line.String(), " ") + "\n")
	}
	header := make([]string, len(t.head))
	for i, h := range t.head {
		header[i] = strings.ToUpper(h)
	}
	writeRow(header)
	for _, row := range t.rows {
		writeRow(row)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// truncate shortens s to width by cutting out the middle, because names tend to differ at the end.
func truncate(s string, width int) string {
	runes := []rune(s)
	if len(runes) <= width {
		return s
	}
	left := (width - 1) / 2
	return string(runes[:left]) + "…" + string(runes[len(runes)-(width-1-left):])
}

// FormatValue returns a lock's value as sanitized text, or its size if it is not valid UTF-8.
func printable(v []byte) string {
	if !utf8.Valid(v) {
		return fmt.Sprintf("%d bytes", len(v))
	}
	return plain(string(v))
}

// Sanitize replaces control characters and bidirectional marks with spaces, so that untrusted text
// cannot manipulate a terminal.
func plain(s string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsGraphic(r) {
			return ' '
		}
		return r
	}, s)
}
