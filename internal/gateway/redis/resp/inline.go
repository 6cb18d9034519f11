package resp

import (
	"strconv"
	"strings"
)

// spaces separate the arguments of an inline command.
const spaces = " \t\r\v\f"

// cutWord returns the first argument of an inline command and the text after it. The quoting rules
// are those of redis-cli: a quoted part ends the argument, double quotes allow escape sequences,
// and single quotes allow only \'.
func cutWord(line string) (word, rest string, err error) {
	start := strings.IndexAny(line, spaces+`"'`)
	if start < 0 {
		return line, "", nil
	}
	quote := line[start]
	if quote != '"' && quote != '\'' {
		return line[:start], line[start:], nil
	}
	text := []byte(line[:start])
	for rest = line[start+1:]; rest != "" && rest[0] != quote; {
		c, size := unescape(rest, quote)
		text, rest = append(text, c), rest[size:]
	}
	if rest == "" || (len(rest) > 1 && strings.IndexByte(spaces, rest[1]) < 0) {
		return "", "", ProtocolError("unbalanced quotes in request")
	}
	return string(text), rest[1:], nil
}

// unescape returns the first byte of a quoted text and the length of its encoding.
func unescape(text string, quote byte) (c byte, size int) {
	if text[0] != '\\' || len(text) == 1 || (quote == '\'' && text[1] != quote) {
		return text[0], 1
	}
	if text[1] == 'x' && len(text) >= 4 {
		if n, err := strconv.ParseUint(text[2:4], 16, 8); err == nil {
			return byte(n), 4
		}
	}
	if i := strings.IndexByte("nrtba", text[1]); i >= 0 {
		return "\n\r\t\b\a"[i], 2
	}
	return text[1], 2
}
