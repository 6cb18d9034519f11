package apitypes

import (
	"fmt"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// ParseAge parses a time before now, such as "12h", "7d", "1d12h", "2w" or "90m ago". It requires a
// unit, because a number could also be a year, an hour or a Unix time.
func ParseAge(text string) (age time.Duration, ok bool) {
	text = strings.TrimSuffix(strings.TrimSpace(strings.ToLower(text)), "ago")
	text = strings.TrimSpace(strings.TrimPrefix(text, "-"))
	age, err := textvalue.ParseDuration(text)
	return age, err == nil && !strings.ContainsAny(text, "+-") && (age == 0 || !textvalue.IsNumber(text))
}

// ParseEndReasons parses a comma-separated list of end reasons.
func ParseEndReasons(list string) (reasons []client.EndReason, err error) {
	byName := map[string]client.EndReason{"handed over": client.EndHandedOver, "revoked": client.EndBroken}
	for r := client.EndReleased; r <= client.EndForgotten; r++ {
		byName[r.String()] = r
	}
	for name := range strings.SplitSeq(list, ",") {
		r, ok := byName[strings.NewReplacer("-", " ", "_", " ").Replace(strings.ToLower(strings.TrimSpace(name)))]
		if !ok {
			return nil, fmt.Errorf(
				"unknown end reason %q (use released, closed, expired, broken, handed-on or forgotten)", name)
		}
		reasons = append(reasons, r)
	}
	return reasons, nil
}
