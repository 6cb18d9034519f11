package textfile

import (
	"encoding/pem"
	"fmt"
	"regexp"
	"strings"
)

// ReadPEM is like [Read], but also repairs the damage that concatenating and pasting do to PEM
// files: byte order marks between blocks, a missing newline between blocks, indentation, and
// carriage returns as line endings. Package pem would silently skip the affected blocks.
// ReadPEM returns an error if a block remains invalid, such as a truncated certificate in a bundle.
func ReadPEM(path string) ([]byte, error) {
	data, err := Read(path)
	if err != nil {
		return nil, err
	}
	text := strings.NewReplacer("\ufeff", "", "\r\n", "\n", "\r", "\n").Replace(string(data))
	text = strings.ReplaceAll(text, "----------BEGIN ", "-----\n-----BEGIN ")
	data = []byte(indentation.ReplaceAllString(text, ""))
	if hasCorruptPEM(data) {
		return nil, fmt.Errorf("%s contains an incomplete or corrupt PEM block; repair or delete the block", path)
	}
	return data, nil
}

var indentation = regexp.MustCompile(`(?m)^[ \t\x{a0}]+`)

// hasCorruptPEM reports whether data has a BEGIN or END line that is not part of a valid block.
func hasCorruptPEM(data []byte) bool {
	blocks := 0
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		blocks++
	}
	return len(pemBoundary.FindAll(data, -1)) > 2*blocks
}

var pemBoundary = regexp.MustCompile(`(?m)^-----(BEGIN|END) `)
