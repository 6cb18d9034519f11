package textfile

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Max is the most bytes that a file may have.
const Max = 1 << 20

// Read returns what a file holds, in UTF-8 and without a byte-order mark: some editors put one there, and some shells write UTF-16.
// Without a mark the bytes stay as they are.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(f, Max+1))
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	if len(text) > Max {
		return nil, fmt.Errorf("%s is larger than %d bytes", path, Max)
	}
	text, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), text)
	return text, err
}
