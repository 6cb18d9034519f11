package access

import (
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// This file rejects prefixes and certificate names that are written in the syntax of other systems.
// Lock names and certificates can contain such text, so the YAML tag !!str marks it as intended.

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

// checkPrefix rejects a prefix that is unlikely to match the intended locks.
func (p *parser) checkPrefix(verb Verb, prefix *yaml.Node, inList bool) {
	cause := textvalue.Mistake(prefix.Value, prefixMistakes...)
	if cause == "" && (!inList || !isQuoted(prefix)) {
		cause = textvalue.Mistake(prefix.Value, prefixList)
	}
	p.reportMistake(string(verb), prefix, cause)
}

// checkCertificateName rejects a name that is unlikely to match the intended certificates.
func (p *parser) checkCertificateName(name *yaml.Node) {
	text := strings.TrimSpace(name.Value)
	cause := textvalue.Mistake(text, certificateMistakes...)
	if cause == "" && !isQuoted(name) {
		cause = textvalue.Mistake(text, certificateList)
	}
	p.reportMistake("certificates", name, cause)
}

// reportMistake records an error for the value of key, unless cause is empty or the value has a tag.
func (p *parser) reportMistake(key string, value *yaml.Node, cause string) {
	if cause != "" && value.Style&yaml.TaggedStyle == 0 {
		p.errorf(value.Line, "%s: %q %s (for exactly this text, write !!str %[2]q)", key, value.Value, cause)
	}
}
