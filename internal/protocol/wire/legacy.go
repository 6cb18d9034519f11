package wire

// legacyOutcomeFields is the number of fields in an Outcome from a 0.1.0 node.
const legacyOutcomeFields = 7

// hasLegacyOutcome reports whether the body of a valid frame contains an [Outcome] without the
// optional fields. Only a 0.1.0 node sends such an outcome, and that version ignores the optional
// fields of an [Acquire].
func hasLegacyOutcome(t Type, body []byte) bool {
	var leadingFields int // number of fields that precede the outcome
	switch t {
	case TypeReply:
		leadingFields = 3
	case TypeWaitOver:
		leadingFields = 4
	default:
		return false
	}
	c := cursor{body: body}
	if _, ok := c.readLength(arrayFormats); !ok {
		return false
	}
	for range leadingFields {
		if c.skip(0) != "" {
			return false
		}
	}
	fields, ok := c.readLength(arrayFormats)
	return ok && fields <= legacyOutcomeFields
}

// LegacyOutcome reports whether the last message returned by Read is a [Reply] or [WaitOver] from a
// 0.1.0 node.
func (r *Reader) LegacyOutcome() bool { return r.legacy }
