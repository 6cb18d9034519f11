package rolling

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

// A transcript lists the results of a scenario in order.
type transcript []result

// A result is one value that a script can observe, such as an exit code, a JSON field or an
// environment variable.
type result struct {
	step  string // command line, with a number if it is repeated
	field string
	value string
}

// identifierPattern matches the values that are random in each run: node IDs, tokens and other IDs.
var identifierPattern = regexp.MustCompile(`\b\d+\.[0-9a-f]{12,16}\b|\b[0-9a-f]{12,}\b`)

// differences describes the results of old that are missing or different in t. Additional results
// in t are allowed.
//
// Identifiers are random, so only their relationships are compared. Two identifiers must be equal
// in t if and only if they are equal in old, and tokens must be in the same order.
func (t transcript) differences(old transcript) []string {
	values := map[[2]string]string{}
	for _, r := range t {
		values[[2]string{r.step, r.field}] = r.value
	}
	var diffs []string
	ids := idMapping{}
	for _, r := range old {
		switch value, ok := values[[2]string{r.step, r.field}]; {
		case !ok:
			diffs = append(diffs, fmt.Sprintf("%s: %s is missing, was %s", r.step, r.field, r.value))
		case !ids.matches(r.value, value):
			diffs = append(diffs, fmt.Sprintf("%s: %s is %s, was %s", r.step, r.field, value, r.value))
		}
	}
	return diffs
}

// An idMapping is a one-to-one mapping from the identifiers of one run to those of another run.
type idMapping map[string]string

// matches reports whether two values are equal apart from consistently renamed identifiers.
func (m idMapping) matches(old, value string) bool {
	if identifierPattern.ReplaceAllString(old, "\x00") != identifierPattern.ReplaceAllString(value, "\x00") {
		return false
	}
	ids := identifierPattern.FindAllString(value, -1)
	for i, oldID := range identifierPattern.FindAllString(old, -1) {
		if !m.add(oldID, ids[i]) {
			return false
		}
	}
	return true
}

// add records that oldID corresponds to newID, and reports whether that is consistent with all
// earlier pairs.
func (m idMapping) add(oldID, newID string) bool {
	if previous, ok := m[oldID]; ok {
		return previous == newID
	}
	if strings.Trim(oldID, "0") == "" || strings.Trim(newID, "0") == "" {
		return oldID == newID // an all-zero ID is not random
	}
	if slices.Contains(slices.Collect(maps.Values(m)), newID) {
		return false
	}
	for otherOldID, otherNewID := range m {
		if compareTokens(oldID, otherOldID)*compareTokens(newID, otherNewID) < 0 {
			return false
		}
	}
	m[oldID] = newID
	return true
}

// compareTokens compares two tokens. It returns 0 if either identifier is not a token.
func compareTokens(a, b string) int {
	x, errA := strconv.ParseUint(a, 10, 64)
	y, errB := strconv.ParseUint(b, 10, 64)
	if errA != nil || errB != nil {
		return 0
	}
	return cmp.Compare(x, y)
}

func TestTranscriptDifferences(t *testing.T) {
	tier.System(t)
	const a, b = "aaaaaaaaaaaaaaaa", "bbbbbbbbbbbbbbbb"
	const low, high = "100000000000001", "100000000000002"
	parse := func(values string) (all transcript) {
		for i, v := range strings.Fields(values) {
			all = append(all, result{"step", fmt.Sprint(i), v})
		}
		return all
	}
	for _, c := range []struct {
		name, old, current string
		want               int
	}{
		{"renamed", a + " " + a, b + " " + b, 0},
		{"added", "1", "1 2", 0},
		{"removed", "1 2", "1", 1},
		{"changed", "75", "1", 1},
		{"quoted", low, `"` + low + `"`, 1},
		{"split", a + " " + a, a + " " + b, 1},
		{"merged", a + " " + b, a + " " + a, 1},
		{"zeros", a, "0000000000000000", 1},
		{"reordered", low + " " + high, high + " " + low, 1},
	} {
		if got := parse(c.current).differences(parse(c.old)); len(got) != c.want {
			t.Errorf("%s: differences = %q, want %d", c.name, got, c.want)
		}
	}
}
