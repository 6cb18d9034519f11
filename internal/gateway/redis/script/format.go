package script

import (
	"fmt"
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// A directive is a conversion in a format string, such as %-8.3f.
type directive struct {
	flags     string
	width     int
	precision int // -1 if absent
	verb      byte
}

func stringFormat(r *run, l *lua.LState) int {
	format := stringArg(l, 1)
	var b strings.Builder
	for arg := 2; ; {
		literal, rest, found := strings.Cut(format, "%")
		r.write(&b, literal)
		if !found {
			return pushString(l, b.String())
		}
		if strings.HasPrefix(rest, "%") {
			r.write(&b, "%")
			format = rest[1:]
			continue
		}
		var d directive
		d, format = parseDirective(l, rest)
		r.step(callSteps)
		r.write(&b, r.formatArg(l, d, arg))
		arg++
	}
}

// parseDirective parses the text after a percent sign. As in Lua, the width and the precision have
// at most two digits.
func parseDirective(l *lua.LState, s string) (d directive, rest string) {
	const flags = "-+ #0"
	rest = strings.TrimLeft(s, flags)
	d.flags = s[:len(s)-len(rest)]
	if len(d.flags) > len(flags) {
		l.RaiseError("invalid format (repeated flags)")
	}
	number := func() (n int) {
		for digits := 0; rest != "" && isDigit(rest[0]); digits++ {
			if digits == 2 {
				l.RaiseError("invalid format (width or precision too long)")
			}
			n, rest = 10*n+int(rest[0]-'0'), rest[1:]
		}
		return n
	}
	d.width, d.precision = number(), -1
	if strings.HasPrefix(rest, ".") {
		rest = rest[1:]
		d.precision = number()
	}
	if rest == "" {
		l.RaiseError("invalid option '%s' to 'format'", "%")
	}
	d.verb = rest[0]
	return d, rest[1:]
}

func (r *run) formatArg(l *lua.LState, d directive, arg int) string {
	switch d.verb {
	case 'd', 'i':
		n := toInteger(r.numberArg(l, arg))
		if n == 0 && d.precision == 0 {
			return d.pad(d.plusSign())
		}
		return d.sprint('d', n)
	case 'u', 'o', 'x', 'X':
		return d.unsigned(toUnsigned(r.numberArg(l, arg)))
	case 'e', 'E', 'f', 'g', 'G':
		n := r.numberArg(l, arg)
		if math.IsInf(n, 0) || math.IsNaN(n) {
			return d.nonFinite(n)
		}
		if d.precision < 0 {
			d.precision = 6
		}
		return d.sprint(d.verb, n)
	case 'c':
		return cString(d.pad(string([]byte{byte(toInteger(r.numberArg(l, arg)))})))
	case 's':
		s := stringArg(l, arg)
		const minUnformatted = 100 // Lua passes only shorter strings to sprintf
		if d.precision < 0 && len(s) >= minUnformatted {
			return s
		}
		if d.precision >= 0 {
			s = s[:min(d.precision, len(s))]
		}
		return d.pad(cString(s))
	case 'q':
		s := stringArg(l, arg)
		r.allocate(len(s), len(`\000`))
		escaper := strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`)
		return `"` + escaper.Replace(s) + `"`
	}
	l.RaiseError("invalid option '%%%c' to 'format'", d.verb)
	return ""
}

// toUnsigned truncates n as Redis does on x86-64.
func toUnsigned(n float64) uint64 {
	if n >= 1<<63 {
		return uint64(toInteger(n-(1<<63))) ^ (1 << 63)
	}
	return uint64(toInteger(n))
}

// unsigned formats n as in C. Package fmt differs in signs and prefixes.
func (d directive) unsigned(n uint64) string {
	verb := strings.Replace(string(d.verb), "u", "d", 1)
	precision := d.precision
	if precision < 0 {
		precision = 1
	}
	prefix, digits := "", fmt.Sprintf("%.*"+verb, precision, n)
	switch {
	case !strings.Contains(d.flags, "#"):
	case verb == "o" && !strings.HasPrefix(digits, "0"):
		prefix = "0"
	case strings.EqualFold(verb, "x") && n != 0:
		prefix = "0" + verb
	}
	if d.precision < 0 && strings.Contains(d.flags, "0") && !strings.Contains(d.flags, "-") {
		prefix += strings.Repeat("0", max(d.width-len(prefix)-len(digits), 0))
	}
	return d.pad(prefix + digits)
}

func (d directive) nonFinite(n float64) string {
	text := formatNumber(n, 0)
	if d.verb == 'E' || d.verb == 'G' {
		text = strings.ToUpper(text)
	}
	if n < 0 {
		return d.pad(text)
	}
	return d.pad(d.plusSign() + text)
}

// plusSign returns the prefix of a number that is not negative.
func (d directive) plusSign() string {
	for _, sign := range []string{"+", " "} {
		if strings.Contains(d.flags, sign) {
			return sign
		}
	}
	return ""
}

// sprint formats a number with a verb of package fmt.
func (d directive) sprint(verb byte, number any) string {
	if d.precision < 0 {
		return fmt.Sprintf("%"+d.flags+"*"+string(rune(verb)), d.width, number)
	}
	return fmt.Sprintf("%"+d.flags+"*.*"+string(rune(verb)), d.width, d.precision, number)
}

// pad pads s to the width in bytes. Package fmt would count runes.
func (d directive) pad(s string) string {
	padding := strings.Repeat(" ", max(d.width-len(s), 0))
	if strings.Contains(d.flags, "-") {
		return s + padding
	}
	return padding + s
}
