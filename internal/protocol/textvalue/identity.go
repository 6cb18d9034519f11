package textvalue

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MaxIdentityLen is the maximum length of a client's identity in bytes, as defined by the protocol.
const MaxIdentityLen = 1024

// CheckIdentity validates the identity of a client. source names its flag or variable.
func CheckIdentity(source, identity string) error {
	switch {
	case len(identity) > MaxIdentityLen:
		return fmt.Errorf("%s is too long (%d bytes, maximum %d)", source, len(identity), MaxIdentityLen)
	case !utf8.ValidString(identity):
		return fmt.Errorf("invalid %s %q: not valid UTF-8", source, identity)
	case strings.ContainsFunc(identity, unicode.IsControl):
		return fmt.Errorf("invalid %s %q: contains a control character", source, identity)
	}
	return nil
}
