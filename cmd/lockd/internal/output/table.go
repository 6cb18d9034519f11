package output

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// A List prints items as a table, or as a JSON array with one element per line. JSON is streamed; a
// table is buffered until Flush.
type List struct {
	printer      *Printer
	table        Table
	count        int
	EmptyMessage string // message for an empty table on a terminal
}

// NewList returns an empty list with the given columns. See Table.Header.
func (p *Printer) NewList(header ...string) *List {
	return &List{printer: p, table: Table{Header: header}, EmptyMessage: "none"}
}

// Add appends an item. It uses v for JSON output and row for a table.
func (l *List) Add(v any, row ...string) error {
	l.count++
	if !l.printer.JSON {
		l.table.Rows = append(l.table.Rows, row)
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
	_, err = fmt.Fprintf(l.printer.Stdout, "%s%s", separator, apitypes.EscapeControls(b))
	return err
}

// Flush completes the output.
func (l *List) Flush() error {
	var err error
	switch {
	case !l.printer.JSON && l.count == 0:
		if IsTerminal(l.printer.Stdout) { // scripts expect no output for an empty list
			l.printer.Infof("%s", l.EmptyMessage)
		}
	case !l.printer.JSON:
		err = l.table.Write(l.printer.Stdout, Width(l.printer.Stdout))
	case l.count == 0:
		_, err = fmt.Fprintln(l.printer.Stdout, "[]")
	default:
		_, err = fmt.Fprintln(l.printer.Stdout, "]")
	}
	return err
}

// A Table is a text table whose columns are sized to their content.
type Table struct {
	// Header contains the column names, which are printed in uppercase. A lowercase name marks a
	// column that may be truncated.
	Header []string
	Rows   [][]string
}

// Table layout.
const (
	ColumnGap      = 2  // spaces between columns
	MinColumnWidth = 12 // minimum width of a truncated column
)

// Write writes the table to w. If width is positive, it truncates the widest truncatable columns
// until the table fits.
func (t *Table) Write(w io.Writer, width int) error {
	if len(t.Rows) == 0 {
		return nil
	}
	widths := make([]int, len(t.Header))
	totalWidth := -ColumnGap
	for i, h := range t.Header {
		widths[i] = len(h)
		for _, row := range t.Rows {
			widths[i] = max(widths[i], utf8.RuneCountInString(row[i]))
		}
		totalWidth += widths[i] + ColumnGap
	}
	for width > 0 && totalWidth > width {
		widestColumn := -1
		for i, h := range t.Header {
			if h == strings.ToLower(h) && widths[i] > MinColumnWidth &&
				(widestColumn < 0 || widths[i] > widths[widestColumn]) {
				widestColumn = i
			}
		}
		if widestColumn < 0 {
			break
		}
		widths[widestColumn]--
		totalWidth--
	}
	var text []byte
	writeRow := func(row []string) {
		for i, cell := range row {
			cell = Truncate(Sanitize(cell), widths[i])
			text = append(text, cell...)
			text = append(text, strings.Repeat(" ", widths[i]+ColumnGap-utf8.RuneCountInString(cell))...)
		}
		text = append(bytes.TrimRight(text, " "), '\n')
	}
	header := make([]string, len(t.Header))
	for i, h := range t.Header {
		header[i] = strings.ToUpper(h)
	}
	writeRow(header)
	for _, row := range t.Rows {
		writeRow(row)
	}
	_, err := w.Write(text)
	return err
}

// Truncate shortens s to width by cutting out the middle, because names tend to differ at the end.
func Truncate(s string, width int) string {
	if utf8.RuneCountInString(s) <= width {
		return s
	}
	runes := []rune(s)
	prefixLen := (width - 1) / 2
	return string(runes[:prefixLen]) + "…" + string(runes[len(runes)-(width-1-prefixLen):])
}
