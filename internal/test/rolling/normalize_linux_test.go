package rolling

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/membership"
)

// recordOutput records the standard output of a step. If the output is a sequence of JSON objects
// or arrays, each field is recorded separately. Other output is recorded as text.
func (s *shell) recordOutput(step, out string) {
	s.t.Helper()
	if !strings.HasPrefix(out, "{") && !strings.HasPrefix(out, "[") {
		s.record(step, "stdout", strconv.Quote(out))
		return
	}
	decoder := json.NewDecoder(strings.NewReader(out))
	decoder.UseNumber()
	for i := 0; decoder.More(); i++ {
		var v any
		if err := decoder.Decode(&v); err != nil {
			s.t.Fatalf("%s: %v in output %q", step, err, out)
		}
		s.recordJSON(step, fmt.Sprintf("json%d", i), v)
	}
}

// typeOnlyFields lists the JSON fields of which only the type is recorded: messages for humans,
// which may be reworded, and the version of a node.
var typeOnlyFields = []string{"done", "text", "quorum", "state", "autopilot_why", "build"}

func (s *shell) recordJSON(step, path string, v any) {
	name := path[strings.LastIndex(path, ".")+1:]
	if slices.Contains(typeOnlyFields, name) || slices.Contains(s.ignoredFields, name) {
		s.record(step, path, fmt.Sprintf("<%T>", v))
		return
	}
	switch v := v.(type) {
	case map[string]any:
		s.record(step, path, "<object>")
		// The autopilot_why field is reported only shortly after a leader is elected. On a slow
		// machine that period may already have passed, so add the field to keep the runs
		// comparable.
		if v["autopilot"] == "nothing" && time.Since(s.startTime) >= membership.DefaultPolicy().Stable {
			v["autopilot_why"] = ""
		}
		for _, name := range slices.Sorted(maps.Keys(v)) {
			s.recordJSON(step, path+"."+name, v[name])
		}
	case []any:
		s.record(step, path, fmt.Sprintf("<array of %d>", len(v)))
		for i, element := range v {
			s.recordJSON(step, fmt.Sprintf("%s[%d]", path, i), element)
		}
	case string:
		s.record(step, path, strconv.Quote(v))
	case json.Number:
		s.record(step, path, s.normalizeNumber(name, v))
	default:
		s.record(step, path, fmt.Sprint(v))
	}
}

// precision is the unit to which times and measured durations are rounded. Scenarios configure only
// multiples of this unit, and each scenario finishes in much less than half of the unit, so the
// rounded values are the same in every run.
const precision = 5 * time.Minute

// maxWaiters is the maximum number of requests that a scenario queues on one lock at a time.
const maxWaiters = 2

// normalizeNumber returns the value to record for a numeric JSON field.
func (s *shell) normalizeNumber(name string, v json.Number) string {
	n, err := v.Int64()
	switch {
	case err != nil:
	case name == "pid":
		return s.processName(v.String())
	case slices.Contains([]string{"index", "commit", "applied"}, name) && n > 0:
		// The index varies, because versions write different internal entries.
		return "<log index>"
	case name == "term" && n > 0 && uint64(n) == s.term:
		return "<term of the node>" // a slow disk causes additional elections
	case name == "began_ms" || name == "ended_ms":
		return relativeTime(time.UnixMilli(n))
	case strings.HasSuffix(name, "_ms") && name != "ttl_ms" && name != "grace_ms":
		d := time.Duration(n) * time.Millisecond
		isFutureTime := strings.HasSuffix(name, "_in_ms") ||
			slices.Contains([]string{"left_ms", "wait_ms", "expected_ms"}, name)
		limit := time.Since(s.startTime)
		if name == "waited_ms" { // lockd top adds up the waits of all requests
			limit *= maxWaiters
		}
		if !isFutureTime && d >= 0 && d <= limit {
			return "<at most the time since the start>"
		}
		return fmt.Sprintf("<about %v>", d.Round(precision))
	}
	return v.String()
}

// relativeTime returns the value to record for a point in time.
func relativeTime(t time.Time) string {
	return fmt.Sprintf("<now + %v>", time.Until(t).Round(precision))
}

func (s *shell) processName(pid string) string {
	if i := slices.Index(s.pids, pid); i >= 0 {
		return fmt.Sprintf("<process %d>", i+1)
	}
	return "<unknown process>"
}

var (
	timestamp = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)`)
	revision  = regexp.MustCompile(`\b([0-9a-f]{32})-\d+`)
	caName    = regexp.MustCompile(`lockd CA [A-Z2-7]{8}`)
)

// record adds a result. It replaces paths, addresses, process IDs and times with placeholders that
// are the same in every run.
func (s *shell) record(step, field, value string) {
	value = timestamp.ReplaceAllStringFunc(value, func(text string) string {
		parsed, err := time.Parse(time.RFC3339, text)
		if err != nil {
			return text
		}
		return relativeTime(parsed)
	})
	value = revision.ReplaceAllString(value, "$1-<log index>")
	value = caName.ReplaceAllString(value, "lockd CA <random>")
	value = strings.ReplaceAll(value, s.dir, "<dir>")
	for _, m := range s.machines {
		value = strings.ReplaceAll(value, m.host+":", "<"+m.name+">:")
	}
	value = s.identityPattern.ReplaceAllStringFunc(value, func(text string) string {
		pid, _, _ := strings.Cut(text[strings.LastIndex(text, ":")+1:], "-") // a container adds a suffix
		return "<host>:" + s.processName(pid)
	})
	s.results = append(s.results, result{step, field, value})
}

func TestUnixTimesAreRecordedRelativeToNow(t *testing.T) {
	tier.System(t)
	synctest.Test(t, func(t *testing.T) {
		normalize := func(name string, age time.Duration) string {
			s := &shell{startTime: time.Now()}
			return s.normalizeNumber(name, json.Number(fmt.Sprint(time.Now().Add(-age).UnixMilli())))
		}
		for _, name := range []string{"began_ms", "ended_ms"} {
			first := normalize(name, 0)
			time.Sleep(precision)
			if later := normalize(name, 0); later != first {
				t.Errorf("%s: the current time is recorded as %s, and in a later run as %s", name, first, later)
			}
			if past := normalize(name, precision); past == first {
				t.Errorf("%s: an earlier time is also recorded as %s", name, past)
			}
		}
	})
}

func TestRemainingTimesDoNotDependOnSpeed(t *testing.T) {
	tier.System(t)
	fast, slow := &shell{startTime: time.Now()}, &shell{startTime: time.Now().Add(-2 * time.Minute)}
	for _, name := range []string{"left_ms", "expires_in_ms"} {
		if got, want := slow.normalizeNumber(name, "60000"), fast.normalizeNumber(name, "60000"); got != want {
			t.Errorf("%s is recorded as %s in a slow run, and as %s in a fast one", name, got, want)
		}
	}
}
