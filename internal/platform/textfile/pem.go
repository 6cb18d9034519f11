package textfile

import (
	"encoding/pem"
	"fmt"
	"regexp"
	"slices"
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

// PEMWarnings returns a message for each file with a block that package pem would silently skip,
// such as a truncated certificate in a bundle. It omits files that it cannot read, and pipes, which
// can be read only once.
func PEMWarnings(paths ...string) (warnings []string) {
	for _, path := range slices.Compact(slices.Sorted(slices.Values(paths))) {
		if !IsRegular(path) {
			continue
		}
		if data, err := ReadPEM(path); err == nil && HasCorruptPEM(data) {
			warnings = append(warnings, fmt.Sprintf("%s: skipping an incomplete or corrupt PEM block", path))
		}
	}
	return warnings
}

// HasCorruptPEM reports whether data has a BEGIN or END line that is not part of a valid block.
func HasCorruptPEM(data []byte) bool {
	blocks := 0
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		blocks++
	}
	return len(pemBoundary.FindAll(data, -1)) > 2*blocks
}

var pemBoundary = regexp.MustCompile(`(?m)^-----(BEGIN|END) `)
