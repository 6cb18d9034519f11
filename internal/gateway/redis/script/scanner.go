package script

import (
	"math"
	"strconv"
	"strings"
)

// A scanner translates source code to the dialect that gopher-lua parses, and preserves its line
// numbers. It follows section 2.1 of the Lua 5.1 Reference Manual, and rejects the invalid tokens
// and pairs of tokens that gopher-lua would accept.
type scanner struct {
	rest string
	line int

	previous     string // the last token
	previousLine int    // the line on which the last token ends
	callable     bool   // arguments can follow the last token
	declaring    bool   // the last token is in the names after "local"
	inHeader     bool   // the last token is "function" or in the name after it
	startsField  bool   // the last token is the first of a field in a table constructor
	open         []group
}

// A group is a pair of brackets, or a block that ends with "end".
type group struct {
	isTable  bool
	callable bool // arguments can follow the group
}

// normalize returns code without comments, and with gotoAlias in place of the name "goto", which
// gopher-lua reserves. It panics with a message if code is invalid.
func normalize(code, gotoAlias string) string {
	s := scanner{rest: code, line: 1, previous: ";"}
	if strings.Contains(code, "\r") {
		s.rest = strings.NewReplacer("\r\n", "\n", "\n\r", "\n", "\r", "\n").Replace(code)
	}
	var b strings.Builder
	for s.rest != "" {
		if gap := s.take(s.gapLength()); gap != "" {
			for i := range len(gap) {
				if gap[i] == '\n' {
					b.WriteByte('\n')
				} else {
					b.WriteByte(' ')
				}
			}
			continue
		}
		token := s.token()
		s.check(token)
		s.advance(token)
		if token == "goto" {
			token = gotoAlias
		}
		b.WriteString(token)
	}
	return b.String()
}

func (s *scanner) take(n int) string {
	text := s.rest[:n]
	s.rest = s.rest[n:]
	s.line += strings.Count(text, "\n")
	return text
}

// skip returns the offset of the first byte from offset i that does not match.
func (s *scanner) skip(i int, matches func(byte) bool) int {
	for i < len(s.rest) && matches(s.rest[i]) {
		i++
	}
	return i
}

// gapLength returns the length of the next comment or white space, or 0 if a token is next.
func (s *scanner) gapLength() int {
	comment, ok := strings.CutPrefix(s.rest, "--")
	if !ok {
		return len(s.rest) - len(strings.TrimLeft(s.rest, whitespace))
	}
	if n := s.longLength(comment); n > 0 {
		return len("--") + n
	}
	return s.skip(0, func(c byte) bool { return c != '\n' })
}

// longLength returns the length of the string in long brackets at the start of text, or 0.
func (s *scanner) longLength(text string) int {
	text, ok := strings.CutPrefix(text, "[")
	body := strings.TrimLeft(text, "=")
	if !ok || !strings.HasPrefix(body, "[") {
		return 0
	}
	closing := "]" + text[:len(text)-len(body)] + "]"
	body, _, ok = strings.Cut(body[1:], closing)
	if !ok {
		reject(s.line, "unfinished long string or comment")
	}
	return len(body) + 2*len(closing)
}

// token returns the next token. It splits the operators that end in "=".
func (s *scanner) token() string {
	switch c := s.rest[0]; {
	case c == '"', c == '\'':
		return s.take(s.quotedLength())
	case c == '[':
		return s.take(max(s.longLength(s.rest), 1))
	case isDigit(c), c == '.' && s.skip(1, isDigit) > 1:
		return s.number()
	case strings.HasPrefix(s.rest, "..."):
		return s.take(3)
	case strings.HasPrefix(s.rest, ".."), strings.HasPrefix(s.rest, "::"):
		return s.take(2)
	}
	return s.take(max(s.skip(0, isNameByte), 1))
}

func (s *scanner) quotedLength() int {
	for i := 1; i < len(s.rest) && s.rest[i] != '\n'; i++ {
		switch s.rest[i] {
		case s.rest[0]:
			return i + 1
		case '\\':
			i++
			digits := s.rest[i:min(s.skip(i, isDigit), i+3)]
			if code, _ := strconv.Atoi(digits); code > math.MaxUint8 {
				reject(s.line, `escape sequence \`+digits+` exceeds \255`)
			}
		}
	}
	reject(s.line, "unfinished string")
	return 0
}

// number returns the next numeral. It converts the form 0x1p4, which gopher-lua lacks, to decimal.
func (s *scanner) number() string {
	end := s.skip(0, func(c byte) bool { return isDigit(c) || c == '.' })
	switch s.rest[end:min(end+2, len(s.rest))] {
	case "e+", "e-", "E+", "E-":
		end += 2
	}
	text := s.take(s.skip(end, isNameByte))
	n, ok := parseNumber(text)
	if !ok {
		reject(s.line, "malformed number")
	}
	if !strings.ContainsAny(text, "pP") {
		return text
	}
	if math.IsInf(n, 0) {
		return "1e999"
	}
	return strconv.FormatFloat(n, 'e', -1, 64)
}

// check rejects a token that cannot follow the previous one.
func (s *scanner) check(token string) {
	switch token {
	case "::":
		reject(s.line, "goto and labels are not part of Lua 5.1")
	case "(":
		if s.callable && !s.startsField && s.line != s.previousLine {
			reject(s.line, "ambiguous syntax: '(' on a new line can be a call or a new statement")
		}
	case ";", ",":
		switch s.previous {
		case ";", ",", "do", "then", "else", "repeat", endOfParameters:
			reject(s.line, "unexpected '"+token+"'")
		}
	}
}

// endOfParameters stands for the parenthesis before the body of a function.
const endOfParameters = "(end of parameters)"

// advance makes token the previous token.
func (s *scanner) advance(token string) {
	callable, declaring := false, false
	last := len(s.open) - 1
	s.startsField = last >= 0 && s.open[last].isTable && strings.Contains("{,;", s.previous) && token != "}"
	switch token {
	case "function", "do", "if":
		s.open = append(s.open, group{})
		s.inHeader = token == "function"
	case "local":
		declaring = true
	case ",":
		declaring = s.declaring
	case "(", "[":
		s.open = append(s.open, group{callable: !s.inHeader})
		s.inHeader = false
	case "{":
		s.open = append(s.open, group{isTable: true, callable: s.callable})
	case ")", "]", "}", "end":
		if last >= 0 {
			callable, s.open = s.open[last].callable, s.open[:last]
		}
		if token == ")" && !callable {
			token = endOfParameters
		}
	case "and", "break", "else", "elseif", "false", "for", "in", "nil", "not", "or", "repeat",
		"return", "then", "true", "until", "while":
	default:
		switch c := token[0]; {
		case c == '"', c == '\'', c == '[':
			callable = s.callable
		case isLetter(c), c == '_':
			declaring = s.declaring && (s.previous == "local" || s.previous == ",")
			callable = !declaring && !s.inHeader
		}
	}
	s.previous = token
	s.previousLine = s.line
	s.callable = callable
	s.declaring = declaring
}

func isNameByte(c byte) bool { return isLetter(c) || isDigit(c) || c == '_' }
