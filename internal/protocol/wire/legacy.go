package wire

// legacyOutcomeFields is the number of fields in an Outcome from a 0.1.0 node.
const legacyOutcomeFields = 7

// hasLegacyOutcome reports whether the body of a valid frame contains an [Outcome] without the
// optional fields. Only a 0.1.0 node sends one, and that release ignores the optional fields of
// an [Acquire].
func hasLegacyOutcome(t Type, body []byte) bool {
	var before int // number of fields before the outcome
	switch t {
	case TypeReply:
		before = 3
	case TypeWaitOver:
		before = 4
	default:
		return false
	}
	c := cursor{body: body}
	if _, ok := c.readLength(arrayFormats); !ok {
		return false
	}
	for range before {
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
