package script

import (
	"errors"
	"slices"
	"strings"
)

// This file parses the patterns of section 5.4.1 of the Lua 5.1 Reference Manual.

const (
	maxCaptures      = 32
	patternItemBytes = 96
)

type itemKind uint8

const (
	itemByte          itemKind = iota // a byte in class, with an optional quantifier
	itemOpen                          // the start of a capture
	itemClose                         // the end of a capture
	itemPosition                      // ()
	itemBackReference                 // %1 to %9
	itemBalanced                      // %bxy
	itemFrontier                      // %f[set]
	itemEnd                           // $
)

// An item is one element of a pattern.
type item struct {
	kind       itemKind
	quantifier byte   // one of *+-?, or 0
	capture    int    // index of the capture
	class      string // source text of the character class, or the two delimiters of %b
}

// parsePattern returns the items of a pattern without a leading anchor, and its number of captures.
// If the pattern is malformed, the items are those before the error.
func parsePattern(pattern string) (items []item, captures int, err error) {
	var open []int
	for pattern != "" {
		var it item
		if it, pattern, err = parseItem(pattern); err != nil {
			return items, captures, err
		}
		switch it.kind {
		case itemOpen, itemPosition:
			if it.kind == itemOpen {
				open = append(open, captures)
			}
			it.capture = captures
			captures++
		case itemClose:
			if len(open) == 0 {
				return items, captures, errors.New("invalid pattern capture")
			}
			it.capture, open = open[len(open)-1], open[:len(open)-1]
		case itemBackReference:
			if it.capture < 0 || it.capture >= captures || slices.Contains(open, it.capture) {
				return items, captures, errors.New("invalid capture index")
			}
		default:
		}
		items = append(items, it)
	}
	switch {
	case len(open) > 0:
		return items, captures, errors.New("unfinished capture")
	case captures > maxCaptures:
		return items, captures, errors.New("too many captures")
	}
	return items, captures, nil
}

func parseItem(p string) (it item, rest string, err error) {
	switch {
	case p == "$":
		return item{kind: itemEnd}, "", nil
	case strings.HasPrefix(p, "()"):
		return item{kind: itemPosition}, p[2:], nil
	case p[0] == '(':
		return item{kind: itemOpen}, p[1:], nil
	case p[0] == ')':
		return item{kind: itemClose}, p[1:], nil
	case strings.HasPrefix(p, "%b"):
		if len(p) < 4 {
			return it, "", errors.New("unbalanced pattern")
		}
		return item{kind: itemBalanced, class: p[2:4]}, p[4:], nil
	case strings.HasPrefix(p, "%f"):
		if !strings.HasPrefix(p, "%f[") {
			return it, "", errors.New("missing '[' after '%f' in pattern")
		}
		it.kind = itemFrontier
		it.class, rest, err = cutClass(p[2:])
		return it, rest, err
	case len(p) > 1 && p[0] == '%' && isDigit(p[1]):
		return item{kind: itemBackReference, capture: int(p[1]) - '1'}, p[2:], nil
	}
	it.class, rest, err = cutClass(p)
	if rest != "" && strings.IndexByte("*+-?", rest[0]) >= 0 {
		it.quantifier, rest = rest[0], rest[1:]
	}
	return it, rest, err
}

// cutClass splits p after its first character class: a byte, an escape or a set in brackets.
func cutClass(p string) (class, rest string, err error) {
	switch p[0] {
	case '%':
		if len(p) == 1 {
			return "", "", errors.New("malformed pattern (ends with '%')")
		}
		return p[:2], p[2:], nil
	case '[':
		first := 1 // a closing bracket in the first position is a member of the set
		if strings.HasPrefix(p, "[^") {
			first = 2
		}
		for i := first; i < len(p); i++ {
			if p[i] == '%' {
				i++
			} else if p[i] == ']' && i > first {
				return p[:i+1], p[i+1:], nil
			}
		}
		return "", "", errors.New("malformed pattern (missing ']')")
	}
	return p[:1], p[1:], nil
}

// inClass reports whether c is in a class that cutClass returned.
func inClass(class string, c byte) bool {
	switch class[0] {
	case '.':
		return true
	case '%':
		return inEscape(class[1], c)
	case '[':
		members, negated := strings.CutPrefix(class[1:len(class)-1], "^")
		return inSet(members, c) != negated
	}
	return class[0] == c
}

func inSet(members string, c byte) bool {
	for members != "" {
		var found bool
		switch {
		case members[0] == '%' && len(members) > 1:
			found, members = inEscape(members[1], c), members[2:]
		case len(members) > 2 && members[1] == '-':
			found, members = members[0] <= c && c <= members[2], members[3:]
		default:
			found, members = members[0] == c, members[1:]
		}
		if found {
			return true
		}
	}
	return false
}

// inEscape reports whether c matches a percent sign followed by name. An uppercase name negates
// its class.
func inEscape(name, c byte) bool {
	const caseBit = 'a' - 'A'
	if !isLetter(name) {
		return name == c
	}
	var found bool
	switch name | caseBit {
	case 'a':
		found = isLetter(c)
	case 'c':
		found = c < ' ' || c == 0x7f
	case 'd':
		found = isDigit(c)
	case 'l':
		found = isLetter(c) && c&caseBit != 0
	case 'p':
		found = c > ' ' && c < 0x7f && !isLetter(c) && !isDigit(c)
	case 's':
		found = strings.IndexByte(whitespace, c) >= 0
	case 'u':
		found = isLetter(c) && c&caseBit == 0
	case 'w':
		found = isLetter(c) || isDigit(c)
	case 'x':
		found = isDigit(c) || (isLetter(c) && c|caseBit <= 'f')
	case 'z':
		found = c == 0
	default:
		return name == c
	}
	return found == (name&caseBit != 0)
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isLetter(c byte) bool { return ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') }
