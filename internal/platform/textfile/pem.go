package textfile

import (
	"regexp"
	"strings"
)

// ReadPEM is like [Read], but also repairs the damage that concatenating and pasting do to PEM
// files: byte order marks between blocks, a missing newline between blocks, indentation, and
// carriage returns as line endings. Package pem would silently skip the affected blocks.
func ReadPEM(path string) ([]byte, error) {
	data, err := Read(path)
	if err != nil {
		return nil, err
	}
	text := strings.NewReplacer("\ufeff", "", "\r\n", "\n", "\r", "\n").Replace(string(data))
	text = strings.ReplaceAll(text, "----------BEGIN ", "-----\n-----BEGIN ")
	return []byte(indentation.ReplaceAllString(text, "")), nil
}

var indentation = regexp.MustCompile(`(?m)^[ \t\x{a0}]+`)
