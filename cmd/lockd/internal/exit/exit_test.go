package exit

import (
	"errors"
	"io"
	"syscall"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
)

func TestStatus(t *testing.T) {
	for _, test := range []struct {
		err  error
		code int
		hint string
	}{
		{nil, 0, ""},
		{io.EOF, Failure, ""},
		{&UsageError{Command: []string{"lease", "renew"}}, Usage, "see: lockd help lease renew"},
		{&SignalError{syscall.SIGTERM}, 143, ""},
		{client.ErrForbidden, Denied, apitypes.LookupError(client.ErrForbidden).Remedy},
		{&Error{Code: 0, Err: client.ErrNotAcquired, Hint: "retry"}, 0, "retry"},
	} {
		if code, hint := Status(test.err); code != test.code || hint != test.hint {
			t.Errorf("Status(%v) = %d, %q; want %d, %q", test.err, code, hint, test.code, test.hint)
		}
	}
}

func TestJoinRemovesDuplicates(t *testing.T) {
	down := &Error{Code: Unavailable, Err: errors.New("down"), Hint: "start it"}
	err := Join([]error{down, nil, down, &Error{Code: Denied, Err: errors.New("denied")}})
	if want := "down\ndenied"; err.Error() != want {
		t.Errorf("got message %q, want %q", err, want)
	}
	if code, hint := Status(err); code != Denied || hint != down.Hint {
		t.Errorf("got code %d and hint %q, want %d and %q", code, hint, Denied, down.Hint)
	}
}

// TestExitCodesAreStable checks the exit codes that scripts depend on.
func TestExitCodesAreStable(t *testing.T) {
	codes := [...]int{
		Failure,
		Usage,
		Unavailable,
		NotAcquired,
		LockLost,
		Denied,
		NotExecutable,
		NotFound,
		SignalBase,
	}
	if codes != [...]int{1, 2, 69, 75, 76, 77, 126, 127, 128} {
		t.Errorf("exit codes have changed: %v", codes)
	}
}
