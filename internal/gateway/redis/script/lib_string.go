package script

import (
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

func stringFunctions() map[string]builtin {
	return map[string]builtin{
		"byte":    stringByte,
		"char":    stringChar,
		"rep":     stringRep,
		"sub":     stringSub,
		"format":  stringFormat,
		"find":    stringFind,
		"match":   stringMatch,
		"gmatch":  stringGmatch,
		"gfind":   stringGmatch,
		"gsub":    stringGsub,
		"len":     func(_ *run, l *lua.LState) int { return pushNumber(l, len(stringArg(l, 1))) },
		"lower":   transform(func(b []byte) { shiftLetters(b, 'A', 'a') }),
		"upper":   transform(func(b []byte) { shiftLetters(b, 'a', 'A') }),
		"reverse": transform(slices.Reverse[[]byte]),
		"dump":    unsupported("string.dump"),
	}
}

// transform returns a function that applies f to a copy of its argument.
func transform(f func([]byte)) builtin {
	return func(r *run, l *lua.LState) int {
		s := stringArg(l, 1)
		r.allocateString(len(s))
		b := []byte(s)
		f(b)
		return pushString(l, string(b))
	}
}

// shiftLetters changes the case of ASCII letters. Lua strings are bytes, not UTF-8.
func shiftLetters(b []byte, from, to byte) {
	for i, c := range b {
		if c-from < 26 {
			b[i] = c - from + to
		}
	}
}

// absolute converts a position that counts from the end of s to one that counts from the start.
// Positions start at 1.
func absolute(s string, position int) int {
	if position < 0 {
		return max(len(s)+position+1, 0)
	}
	return position
}

// substring returns the bytes of s from position first through position last.
func substring(s string, first, last int) string {
	first, last = max(absolute(s, first), 1), min(absolute(s, last), len(s))
	if first > last {
		return ""
	}
	return s[first-1 : last]
}

func stringSub(r *run, l *lua.LState) int {
	return pushString(l, substring(stringArg(l, 1), r.intArg(l, 2), r.optionalIntArg(l, 3, -1)))
}

func stringByte(r *run, l *lua.LState) int {
	first := r.optionalIntArg(l, 2, 1)
	s := substring(stringArg(l, 1), first, r.optionalIntArg(l, 3, first))
	r.reserve(l, len(s))
	for i := range len(s) {
		l.Push(lua.LNumber(s[i]))
	}
	return len(s)
}

func stringChar(r *run, l *lua.LState) int {
	r.allocateString(l.GetTop())
	b := make([]byte, l.GetTop())
	for i := range b {
		code := r.intArg(l, i+1)
		if code < 0 || code > 255 {
			l.ArgError(i+1, "invalid value")
		}
		b[i] = byte(code)
	}
	return pushString(l, string(b))
}

func stringRep(r *run, l *lua.LState) int {
	s, count := stringArg(l, 1), max(r.intArg(l, 2), 0)
	r.allocate(count, len(s))
	return pushString(l, strings.Repeat(s, count))
}

// searchArgs returns the subject, the pattern and the starting offset for find and match.
func (r *run) searchArgs(l *lua.LState) (subject, pattern string, offset int) {
	subject = stringArg(l, 1)
	return subject, stringArg(l, 2), min(max(absolute(subject, r.optionalIntArg(l, 3, 1))-1, 0), len(subject))
}

func stringFind(r *run, l *lua.LState) int {
	subject, pattern, offset := r.searchArgs(l)
	if l.ToBool(4) || !strings.ContainsAny(cString(pattern), "^$*+?.([%-") {
		i := strings.Index(subject[offset:], pattern)
		if i < 0 {
			r.scan(len(subject) - offset + len(pattern))
			return push(l, lua.LNil)
		}
		r.scan(i + len(pattern))
		return pushNumber(l, offset+i+1) + pushNumber(l, offset+i+len(pattern))
	}
	m := r.newMatcher(l, subject, pattern, true)
	if !m.search(l, offset) {
		return push(l, lua.LNil)
	}
	pushed := pushNumber(l, m.start+1) + pushNumber(l, m.end)
	if len(m.captures) > 0 {
		pushed += m.pushCaptures(l)
	}
	return pushed
}

func stringMatch(r *run, l *lua.LState) int {
	subject, pattern, offset := r.searchArgs(l)
	m := r.newMatcher(l, subject, pattern, true)
	if !m.search(l, offset) {
		return push(l, lua.LNil)
	}
	return m.pushCaptures(l)
}

func stringGmatch(r *run, l *lua.LState) int {
	m := r.newMatcher(l, stringArg(l, 1), stringArg(l, 2), false)
	r.allocate(len(m.items)+1, patternItemBytes) // the iterator keeps the matcher alive
	r.allocate(1, closureBytes)
	offset := 0
	return push(l, builtin(func(_ *run, l *lua.LState) int {
		if !m.search(l, offset) {
			return 0
		}
		offset = m.nextOffset()
		return m.pushCaptures(l)
	}).function())
}

func stringGsub(r *run, l *lua.LState) int {
	subject := stringArg(l, 1)
	l.CheckTypes(3, lua.LTString, lua.LTNumber, lua.LTTable, lua.LTFunction)
	limit := r.optionalIntArg(l, 4, len(subject)+1)
	m := r.newMatcher(l, subject, stringArg(l, 2), true)
	if m.anchored {
		limit = min(limit, 1)
	}
	var b strings.Builder
	count, copied := 0, 0
	for offset := 0; count < limit && m.search(l, offset); offset = m.nextOffset() {
		r.write(&b, subject[copied:m.start])
		r.writeReplacement(l, &b, m, l.Get(3))
		count, copied = count+1, m.end
	}
	r.write(&b, subject[copied:])
	return pushString(l, b.String()) + pushNumber(l, count)
}

// writeReplacement appends the replacement for the latest match of m.
func (r *run) writeReplacement(l *lua.LState, b *strings.Builder, m *matcher, replacement lua.LValue) {
	var value lua.LValue
	switch replacement := replacement.(type) {
	case *lua.LTable:
		value = l.GetTable(replacement, m.capture(0))
	case *lua.LFunction:
		l.Push(replacement)
		l.Call(m.pushCaptures(l), 1)
		value = l.Get(-1)
		l.Pop(1)
	default:
		r.writeTemplate(l, b, m, toString(replacement))
		return
	}
	switch {
	case lua.LVIsFalse(value):
		r.write(b, m.text())
	case lua.LVCanConvToString(value):
		r.write(b, toString(value))
	default:
		l.RaiseError("invalid replacement value (a %s)", value.Type())
	}
}

// writeTemplate appends template, in which %0 is the match and %1 to %9 are its captures.
func (r *run) writeTemplate(l *lua.LState, b *strings.Builder, m *matcher, template string) {
	for {
		literal, rest, found := strings.Cut(template, "%")
		r.write(b, literal)
		switch {
		case !found:
			return
		case rest == "": // Lua reads the terminator of the string
			r.write(b, "\x00")
			return
		case rest[0] == '0':
			r.write(b, m.text())
		case !isDigit(rest[0]):
			r.write(b, rest[:1])
		case int(rest[0]-'0') > max(len(m.captures), 1):
			l.RaiseError("invalid capture index")
		default:
			r.write(b, toString(m.capture(int(rest[0]-'1'))))
		}
		template = rest[1:]
	}
}
