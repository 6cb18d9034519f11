package peers

import (
	"fmt"
	"strings"
)

// Releases 0.1.0 and 0.2.0 have no error codes. Their nodes and CLIs identify errors by the
// following substrings, which therefore must not change.
const (
	// LegacyNotLeader makes a node of release 0.2.0 retry an admin command.
	LegacyNotLeader = "this node does not lead any more"
	// LegacyNoLeader starts the error of an old node that has no leader.
	LegacyNoLeader = "no leader is known"
	// LegacyRemoved stops a node of release 0.2.0 from retrying a health request. The CLI of that
	// release also matches it.
	LegacyRemoved = "this node was removed from its cluster"
	// LegacySeedUnreachable makes an old CLI print a hint when a join fails.
	LegacySeedUnreachable = "no node is met there"
)

// legacyTexts maps codes to their legacy substrings. The first match takes precedence.
var legacyTexts = []struct {
	code ErrorCode
	text string
}{
	{CodeRemoved, LegacyRemoved},
	{CodeNotLeader, LegacyNotLeader},
	{CodeSeedUnreachable, LegacySeedUnreachable},
	{CodeNoLeader, LegacyNoLeader},
}

// LegacyCode derives the code from the error message of a node that does not send codes. It returns
// the empty code if the message contains no known substring.
func LegacyCode(message string) ErrorCode {
	for _, legacy := range legacyTexts {
		if strings.Contains(message, legacy.text) {
			return legacy.code
		}
	}
	return ""
}

// withLegacyText ensures that the message of err contains the substring by which an old release
// recognizes its code.
func withLegacyText(err error) error {
	code := CodeOf(err)
	for _, legacy := range legacyTexts {
		if legacy.code == code && !strings.Contains(err.Error(), legacy.text) {
			return fmt.Errorf("%s: %w", legacy.text, err)
		}
	}
	return err
}
