package apitypes

import (
	"fmt"
	"slices"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// EscapeControls returns encoded JSON with all nongraphic characters in its strings written as \u
// escapes. The decoded values do not change. Package encoding/json escapes only the C0 controls,
// but terminals also interpret C1 controls and bidirectional overrides. The result may be the
// argument itself.
func EscapeControls(encoded []byte) []byte {
	const del = 0x7f
	if !slices.ContainsFunc(encoded, func(b byte) bool { return b >= del }) {
		return encoded
	}
	escaped := make([]byte, 0, len(encoded))
	for _, r := range string(encoded) {
		// Characters below DEL are either already escaped, or are whitespace between values.
		if r < del || unicode.IsGraphic(r) {
			escaped = utf8.AppendRune(escaped, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			escaped = fmt.Appendf(escaped, `\u%04x`, unit)
		}
	}
	return escaped
}
