package textvalue

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
)

// An Error reports text that is not a valid duration, size, number or boolean.
type Error struct {
	Kind string // the expected kind of value, such as "duration"
	Text string // the rejected text
	Hint string // the correct form
}

// Error implements error.
func (e *Error) Error() string { return fmt.Sprintf("invalid %s %q (%s)", e.Kind, e.Text, e.Hint) }

// For is like [Error.Error], but also names the flag or field that has the value.
func (e *Error) For(name string) string {
	return fmt.Sprintf("invalid %s %q for %s (%s)", e.Kind, e.Text, name, e.Hint)
}

// maxValueLength limits the text of a value, and with it the cost of exact arithmetic.
const maxValueLength = 100

// leadingNumber matches an unsigned decimal number. Commas are not accepted, because "1,500" is
// 1500 in some countries and 1.5 in others.
var leadingNumber = regexp.MustCompile(`^((\d{1,3}( \d{3})+|\d+(_\d+)*)(\.\d*)?|\.\d+)([eE][+-]?\d{1,2})?`)

// cutNumber removes a leading number and the spaces after it from text. It returns nil if text does
// not start with a number.
func cutNumber(text string) (n *big.Rat, rest string) {
	if len(text) > maxValueLength {
		return nil, text
	}
	digits := leadingNumber.FindString(text)
	n, _ = new(big.Rat).SetString(strings.NewReplacer("_", "", " ", "").Replace(digits))
	return n, strings.TrimSpace(text[len(digits):])
}

// cutSign removes surrounding spaces and a leading sign from text.
func cutSign(text string) (rest string, isNegative bool) {
	text = strings.TrimSpace(text)
	rest, isNegative = strings.CutPrefix(text, "-")
	if isNegative {
		return rest, true
	}
	return strings.TrimPrefix(text, "+"), false
}

// IsNumber reports whether text is a number without a unit.
func IsNumber(text string) bool {
	text, _ = cutSign(text)
	n, rest := cutNumber(text)
	return n != nil && rest == ""
}

// scale returns n times unit.
func scale(n *big.Rat, unit int64) *big.Rat { return new(big.Rat).Mul(n, big.NewRat(unit, 1)) }

// truncate returns the integer part of n.
func truncate(n *big.Rat) *big.Int { return new(big.Int).Quo(n.Num(), n.Denom()) }

// ParseCount parses a whole number. It accepts digit separators ("10_000"), an exponent ("1e+06",
// as Helm writes large numbers), and the suffixes k and M. The error is an [*Error].
func ParseCount(text string) (int64, error) {
	unsigned, isNegative := cutSign(text)
	n, suffix := cutNumber(unsigned)
	unit := map[string]int64{"": 1, "k": 1e3, "K": 1e3, "M": 1e6}[suffix]
	if n != nil {
		n = scale(n, unit)
	}
	var hint string
	switch {
	case n == nil || unit == 0 || !n.IsInt():
		hint = "use a whole number, e.g. 3, 10000 or 10k"
	case thousandsOrFraction.MatchString(unsigned):
		hint = "the period could separate thousands or decimals; omit it"
	case !n.Num().IsInt64():
		hint = "too large"
	case strings.ContainsAny(unsigned, "eE") && n.Num().Int64() > maxExactFloat:
		hint = "a number of this size may have been rounded; write all digits, in quotes if the file is YAML"
	case isNegative:
		return -n.Num().Int64(), nil
	default:
		return n.Num().Int64(), nil
	}
	return 0, &Error{Kind: "number", Text: text, Hint: hint}
}

// maxExactFloat is the limit up to which a float64 represents every integer.
const maxExactFloat = 1 << 53

var thousandsOrFraction = regexp.MustCompile(`^[1-9]\d{0,2}\.\d{3}$`)

// ParseSize parses a number of bytes with an optional unit, in any case. As in Kubernetes, units
// with an i are binary ("1Gi", "1GiB") and the others are decimal ("1G", "1GB"). The result is
// rounded down. The error is an [*Error].
func ParseSize(text string) (uint64, error) {
	n, word := cutNumber(strings.TrimSpace(text))
	unit := map[string]int64{
		"": 1, "byte": 1, "bytes": 1, "k": 1e3, "m": 1e6, "g": 1e9, "t": 1e12,
		"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
	}[strings.TrimSuffix(strings.ToLower(word), "b")]
	if n == nil || unit == 0 || (unit == 1 && (!n.IsInt() || thousandsOrFraction.MatchString(text))) {
		return 0, &Error{Kind: "size", Text: text, Hint: "use e.g. 512MiB, 1Gi or 1.5GB"}
	}
	const maxSize = 1 << 62
	size := truncate(scale(n, unit))
	if !size.IsUint64() || size.Uint64() > maxSize {
		return 0, &Error{Kind: "size", Text: text, Hint: "the maximum is 4194304TiB"}
	}
	return size.Uint64(), nil
}

// ParseBool is like [strconv.ParseBool], but ignores case and surrounding spaces, and also accepts
// yes, no, y, n, on and off. The error is an [*Error].
func ParseBool(text string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "t", "1", "yes", "y", "on":
		return true, nil
	case "false", "f", "0", "no", "n", "off":
		return false, nil
	default:
		return false, &Error{Kind: "boolean", Text: text, Hint: "use true or false"}
	}
}
