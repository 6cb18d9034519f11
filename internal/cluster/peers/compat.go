package peers

import (
	"fmt"
	"strings"

	"github.com/lockd/lockd/lockd/nodetypes"
)

// lockd 0.1.0 and 0.2.0 have no error codes. Their nodes and CLIs identify errors by the following
// substrings, which are therefore part of the protocol and must not be reworded.
const (
	// LegacyNotLeader means that the node is no longer the leader. It makes a node of version 0.2.0
	// retry an admin command.
	LegacyNotLeader = "this node does not lead any more"
	// LegacyNoLeader is the prefix of the error that an old node returns when it has no leader.
	LegacyNoLeader = "no leader is known"
	// LegacyRemoved stops a node of version 0.2.0 from retrying a health request. The CLI of that
	// version also matches it.
	LegacyRemoved = "this node was removed from its cluster"
	// LegacySeedUnreachable means that no node responded at the seed address. It makes an old CLI
	// print a hint when a join fails.
	LegacySeedUnreachable = "no node is met there"
)

// legacyTexts maps codes to their legacy substrings. The first match takes precedence.
var legacyTexts = []struct {
	code nodetypes.ErrorCode
	text string
}{
	{nodetypes.CodeRemoved, LegacyRemoved},
	{nodetypes.CodeNotLeader, LegacyNotLeader},
	{nodetypes.CodeSeedUnreachable, LegacySeedUnreachable},
	{nodetypes.CodeNoLeader, LegacyNoLeader},
}

// LegacyCode derives the code from the error message of a node that does not send codes. It returns
// the empty code if the message contains no known substring.
func LegacyCode(message string) nodetypes.ErrorCode {
	for _, legacy := range legacyTexts {
		if strings.Contains(message, legacy.text) {
			return legacy.code
		}
	}
	return ""
}

// withLegacyText adds to err the substring by which old lockd versions recognize that kind of
// error, unless the message already contains it.
func withLegacyText(err error) error {
	code := CodeOf(err)
	for _, legacy := range legacyTexts {
		if legacy.code == code && !strings.Contains(err.Error(), legacy.text) {
			return fmt.Errorf("%s: %w", legacy.text, err)
		}
	}
	return err
}
