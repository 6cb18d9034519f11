package lockview

import (
	"cmp"
	"fmt"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// FormatOperator returns an operator's self-reported name, followed by the authenticated identity
// if there is one.
func FormatOperator(by, account string) string {
	by = cmp.Or(by, "an operator")
	if account == "" {
		return by
	}
	return fmt.Sprintf("%s (authenticated as %s)", by, account)
}

// DescribeBreak returns a phrase such as `by root@db1, reason "stuck"`.
func DescribeBreak(b *client.BrokenError) string {
	text := "by " + FormatOperator(b.By, b.Account)
	if b.Reason != "" {
		text += fmt.Sprintf(", reason %q", b.Reason)
	}
	return text
}

// ExplainBreak returns the messages that state how long a break with the given grace period can
// take, and why. The holder h was read before the break. The ttl argument is the TTL of its
// session, or 0 if that is unknown.
func ExplainBreak(name string, h client.Holder, grace, ttl time.Duration) (lines []string) {
	approx := textvalue.ApproxDuration
	addf := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	if h.Broken != nil {
		remaining := max(time.Until(h.Broken.Until), 0)
		effect := "that break stays in effect, because its grace period ends first"
		if grace < remaining {
			effect = "this break replaces it, because its grace period ends first"
		}
		addf("%q is already being broken %s; %s", name, DescribeBreak(h.Broken), effect)
		grace = min(grace, remaining)
	}
	if h.IsKey {
		return append(lines, explainKeyBreak(name, h)...)
	}
	if h.Session == (client.SessionID{}) {
		addf("%s holds %q as a lease (held for %s) and is notified at its next renewal",
			h.Identity, name, approx(h.Since))
		if h.Left >= grace {
			addf("the break can take up to %s, until the lease expires: its holder may rely on it until then",
				approx(h.Left))
		} else {
			addf("the break can take up to %s: the lease expires in %s, but can be renewed during the grace period",
				approx(grace), approx(h.Left))
		}
		return lines
	}
	if l := h.Liveness; IsSilent(h) {
		addf("%s holds %q (held for %s) and cannot be notified now: %s",
			h.Identity, name, approx(h.Since), apitypes.DescribeLiveness(l))
		if l.ExpiresIn > 0 {
			addf("unless the holder reconnects, the break takes up to %s, until its session expires: "+
				"it may rely on the lock until then", approx(l.ExpiresIn))
			return lines
		}
	} else {
		addf("notified %s to release %q (held for %s)", h.Identity, name, approx(h.Since))
	}
	const prefix = "unless the holder releases the lock, the break takes up to "
	switch {
	case ttl == 0:
		addf(prefix+"%s (the grace period), or the TTL of its session if that is longer", approx(grace))
	case ttl > grace:
		addf(prefix+"%s (the TTL of its session, which is longer than the grace period)", approx(ttl))
	default:
		addf(prefix+"%s (the grace period)", approx(grace))
	}
	return lines
}

// explainKeyBreak is the part of ExplainBreak that applies to a key.
func explainKeyBreak(name string, h client.Holder) []string {
	approx := textvalue.ApproxDuration
	holder := fmt.Sprintf("%s holds %q as a %s (held for %s) and cannot be notified",
		h.Identity, name, apitypes.KeyNoun(h), approx(h.Since))
	if apitypes.NeverExpires(h) {
		return []string{holder, "the key has no expiry, so the break ends only if the client deletes the key"}
	}
	return []string{holder, fmt.Sprintf(
		"the break can take up to %s, until the key expires: its client may rely on it until then", approx(h.Left))}
}
