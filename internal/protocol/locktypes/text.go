package locktypes

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// ValidateName checks that name is 1 to MaxNameLen bytes of UTF-8 without control characters. The
// rule is part of the replicated behavior, so changing it requires a new cluster version.
func ValidateName(name string) error {
	switch {
	case name == "":
		return errors.New("must not be empty")
	case len(name) > MaxNameLen:
		return fmt.Errorf("%d bytes exceeds the maximum of %d", len(name), MaxNameLen)
	case isPrintableASCII(name): // fast path
		return nil
	case !utf8.ValidString(name):
		return fmt.Errorf("%q is not valid UTF-8", name)
	case strings.ContainsFunc(name, unicode.IsControl):
		return fmt.Errorf("%q contains a control character", name)
	}
	return nil
}

func isPrintableASCII(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}

// FitText returns s as valid UTF-8 of at most limit bytes, as the protocol requires of text fields.
func FitText(s string, limit int) string {
	s = strings.ToValidUTF8(s, string(utf8.RuneError))
	return strings.ToValidUTF8(s[:min(len(s), limit)], "")
}
