package apitypes

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
)

// A ValueError reports text that is not a valid duration, size, number or boolean.
type ValueError struct {
	Kind string // the expected kind of value, such as "duration"
	Text string // the rejected text
	Hint string // the correct form
}

// Error implements error.
func (e *ValueError) Error() string { return fmt.Sprintf("invalid %s %q (%s)", e.Kind, e.Text, e.Hint) }

// For is like Error, but also names the flag or field that has the value.
func (e *ValueError) For(name string) string {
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
	if rest, isNegative = strings.CutPrefix(text, "-"); isNegative {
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
