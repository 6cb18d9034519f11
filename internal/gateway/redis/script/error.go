package script

import (
	"fmt"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
)

// An Error reports that a script is invalid, raised an error or exceeded a limit. Its text is a
// Redis error reply, which starts with a code such as ERR. The text can contain arbitrary bytes
// from the script.
type Error struct{ text string }

func (e *Error) Error() string { return e.text }

func errorf(format string, args ...any) *Error {
	return &Error{text: resp.Truncate(fmt.Sprintf(format, args...), maxErrorBytes)}
}
