package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// A matcher searches one string for one pattern by backtracking. Unlike the matcher of gopher-lua,
// it charges for every attempt, so a pattern that takes exponential time reaches the step limit.
type matcher struct {
	meter     *meter
	subject   string
	items     []item
	malformed error // the defect that follows the items, or nil
	anchored  bool

	start, end int // the latest match
	captures   []span
}

// A span is a captured part of the subject, or a captured position.
type span struct {
	start, end int
	isPosition bool
}

// newMatcher treats a leading caret as an ordinary character unless canAnchor is true.
func (r *run) newMatcher(l *lua.LState, subject, pattern string, canAnchor bool) *matcher {
	m := &matcher{meter: &r.meter, subject: subject}
	pattern = cString(pattern)
	if canAnchor {
		pattern, m.anchored = strings.CutPrefix(pattern, "^")
	}
	if len(pattern) > maxPatternBytes {
		r.fatal = true
		l.RaiseError("pattern exceeds the size limit of %d bytes", maxPatternBytes)
	}
	items, captures, err := parsePattern(pattern)
	r.step(len(pattern))
	m.items = items
	m.captures = make([]span, captures)
	m.malformed = err
	return m
}

// search finds the first match at or after offset. As in Lua, a malformed pattern raises an error
// only if the items before the defect match.
func (m *matcher) search(l *lua.LState, offset int) bool {
	for m.start = offset; m.start <= len(m.subject); m.start++ {
		if m.match(m.items, m.start) {
			if m.malformed != nil {
				l.RaiseError("%v", m.malformed)
			}
			return true
		}
		if m.anchored {
			break
		}
	}
	return false
}

// nextOffset returns the offset at which to search for the following match.
func (m *matcher) nextOffset() int { return max(m.end, m.start+1) }

// match reports whether items match at offset i, and sets m.end if they do.
func (m *matcher) match(items []item, i int) bool {
	m.meter.step(1)
	if len(items) == 0 {
		m.end = i
		return true
	}
	it, rest := items[0], items[1:]
	switch it.kind {
	case itemByte:
		return m.matchBytes(it, rest, i)
	case itemOpen, itemPosition:
		m.captures[it.capture] = span{start: i, end: i, isPosition: it.kind == itemPosition}
	case itemClose:
		m.captures[it.capture].end = i
	case itemBackReference:
		captured := m.captures[it.capture]
		text := m.subject[captured.start:captured.end]
		m.meter.scan(len(text))
		return !captured.isPosition && strings.HasPrefix(m.subject[i:], text) && m.match(rest, i+len(text))
	case itemBalanced:
		end, ok := m.skipBalanced(it.class[0], it.class[1], i)
		return ok && m.match(rest, end)
	case itemFrontier:
		return !m.test(it, m.byteAt(i-1)) && m.test(it, m.byteAt(i)) && m.match(rest, i)
	case itemEnd:
		return i == len(m.subject) && m.match(rest, i)
	}
	return m.match(rest, i)
}

// matchBytes matches a character class with its quantifier, followed by rest.
func (m *matcher) matchBytes(it item, rest []item, i int) bool {
	accepts := func(i int) bool { return i < len(m.subject) && m.test(it, m.subject[i]) }
	shortest, longest := i, i
	switch it.quantifier {
	case 0:
		return accepts(i) && m.match(rest, i+1)
	case '?':
		return (accepts(i) && m.match(rest, i+1)) || m.match(rest, i)
	case '-':
		for ; !m.match(rest, i); i++ {
			if !accepts(i) {
				return false
			}
		}
		return true
	case '+':
		shortest++
	}
	for accepts(longest) {
		longest++
	}
	for end := longest; end >= shortest; end-- {
		if m.match(rest, end) {
			return true
		}
	}
	return false
}

func (m *matcher) test(it item, c byte) bool {
	m.meter.step(1 + len(it.class)/bytesPerStep)
	return inClass(it.class, c)
}

// byteAt returns 0 outside the subject.
func (m *matcher) byteAt(i int) byte {
	if i < 0 || i >= len(m.subject) {
		return 0
	}
	return m.subject[i]
}

// skipBalanced returns the offset after the delimiter that closes the one at offset i.
func (m *matcher) skipBalanced(opening, closing byte, i int) (end int, ok bool) {
	if i >= len(m.subject) || m.subject[i] != opening {
		return 0, false
	}
	depth := 1
	for end = i + 1; end < len(m.subject) && depth > 0; end++ {
		m.meter.step(1)
		switch m.subject[end] {
		case closing:
			depth--
		case opening:
			depth++
		}
	}
	return end, depth == 0
}

func (m *matcher) text() string { return m.subject[m.start:m.end] }

// capture returns a capture of the latest match, or the whole match if the pattern has none.
func (m *matcher) capture(index int) lua.LValue {
	if len(m.captures) == 0 {
		return lua.LString(m.text())
	}
	captured := m.captures[index]
	if captured.isPosition {
		return lua.LNumber(captured.start + 1)
	}
	return lua.LString(m.subject[captured.start:captured.end])
}

func (m *matcher) pushCaptures(l *lua.LState) int {
	count := max(len(m.captures), 1)
	for i := range count {
		l.Push(m.capture(i))
	}
	return count
}
