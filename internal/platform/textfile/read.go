package textfile

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// MaxSize is the maximum file size in bytes.
const MaxSize = 1 << 20

// Read returns the content of a file. If the file starts with a byte order mark, as some editors
// and shells write, Read removes the mark and converts UTF-16 to UTF-8. Other files are returned
// unchanged.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	text, err := ReadAll(f, path)
	return text, errors.Join(err, f.Close())
}

// ReadAll is like [Read] for an open file, such as standard input. The name is used in errors.
func ReadAll(r io.Reader, name string) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, MaxSize+1))
	if err != nil {
		return nil, err
	}
	if len(text) > MaxSize {
		return nil, fmt.Errorf("%s is larger than %d bytes", name, MaxSize)
	}
	text, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), text)
	return text, err
}

// IsRegular reports whether path refers to a regular file. Other files, such as the pipes that a
// shell passes for <(command), can be read only once.
func IsRegular(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}
