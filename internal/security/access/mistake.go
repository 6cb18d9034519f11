package access

import (
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// This file finds prefixes and certificate names that are written in the syntax of other systems.
// They remain literal text, because any other reading would make an existing file grant more.

var (
	prefixMistakes = []textvalue.Pattern{
		textvalue.NewPattern(`[*?]|(^|/)\+(/|$)`,
			"contains a wildcard, but rules match by literal prefix; list each prefix"),
		textvalue.NewPattern(`^\^|\$$|\[.+\]|\{.*,.*\}|\|`,
			"looks like a pattern, but rules match by literal prefix; list each prefix"),
	}
	certificateMistakes = []textvalue.Pattern{
		textvalue.NewPattern(`\*`, "contains a wildcard, but matches only a certificate with exactly this name"),
		textvalue.NewPattern(`(?i)^(/?cn\s*=|(dns|uri|email):)`, "has the label of a field; use only the name"),
	}
	prefixList = textvalue.NewPattern(`[,;\s]`,
		`is one prefix; write a list as [a/, b/], or one prefix as ["a, b"]`)
	certificateList = textvalue.NewPattern(`[,;]`,
		`is one name; write a list as [a, b], or one name as ["a, b"]`)
)

func isQuoted(n *yaml.Node) bool { return n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0 }

// checkPrefix warns if a prefix is unlikely to match the intended locks.
func (p *parser) checkPrefix(verb Verb, prefix *yaml.Node, inList bool) {
	cause := textvalue.Mistake(prefix.Value, prefixMistakes...)
	if cause == "" && (!inList || !isQuoted(prefix)) {
		cause = textvalue.Mistake(prefix.Value, prefixList)
	}
	if cause != "" {
		p.warnf(prefix.Line, "%s: %q %s", verb, prefix.Value, cause)
	}
}

// checkCertificateName warns if a name is unlikely to match the intended certificates.
func (p *parser) checkCertificateName(name *yaml.Node) {
	text := strings.TrimSpace(name.Value)
	cause := textvalue.Mistake(text, certificateMistakes...)
	if cause == "" && !isQuoted(name) {
		cause = textvalue.Mistake(text, certificateList)
	}
	if cause != "" {
		p.warnf(name.Line, "certificates: %q %s", name.Value, cause)
	}
}
