package httpinput

import (
	"net/http"
	"reflect"
	"slices"
	"strings"
	"unicode"
)

// synonyms maps a parameter to the names and words that other lock services use for it, in the form
// that [Fold] returns.
var synonyms = map[string]string{
	"ttl": "timetolive timeout expire expires expiry expiration duration leasetime lifetime lease " +
		"seconds secs ex px hold maxage validity validfor extend",
	"wait":     "timeout block blocking nonblocking nowait try trylock retry retries deadline",
	"shared":   "mode read readonly write exclusive type kind",
	"slots":    "limit permits semaphore capacity max concurrency",
	"count":    "permits weight size shards",
	"priority": "prio",
	"value":    "val data payload metadata",
	"identity": "owner holder",
	"id":       "uuid guid idempotency idempotencykey leaseid",
	"name":     "lock lockname resource pool",
	"names":    "locks keys resources",
	"grace":    "timeout ttl wait delay",
	"after":    "delay atleast keep",
	"now":      "force immediate immediately",
	"stale":    "allowstale consistency local",
	"prefix":   "namespace",
}

// unknownParamError returns the error for a parameter that is not among names.
func unknownParamError(p param, names []string) error {
	advice := " (allowed: " + strings.Join(names, ", ") + ")"
	if similar := similarNames(p.name, names); len(similar) > 0 {
		advice = "; did you mean " + strings.Join(similar, " or ") + "?"
	} else if len(names) == 0 {
		advice = " (this request has no parameters)"
	}
	return badRequest("unknown %s %.40q%s", p.kind(), p.name, advice)
}

// similarNames returns those of names that an unknown name probably stands for.
func similarNames(unknown string, names []string) (similar []string) {
	folded, words := Fold(unknown), splitWords(unknown)
	for _, name := range names {
		alternatives := strings.Fields(synonyms[name])
		matches := folded == name || slices.Contains(alternatives, folded) ||
			(len(name) > 2 && isOneEditApart(folded, Fold(name)))
		// Durations have many compound names, such as ttl_ms and acquireTimeout. Other words are
		// also common in unrelated names, such as request_id and host_name.
		if name == "ttl" || name == "wait" || name == "grace" {
			matches = matches || strings.HasPrefix(folded, name) || slices.ContainsFunc(words, func(word string) bool {
				return word == name || (len(word) > 4 && slices.Contains(alternatives, word))
			})
		}
		if matches {
			similar = append(similar, name)
		}
	}
	return similar
}

// checkHeaders returns an error for a header that the caller expects to have an effect: one that
// starts with Lockd-, or a customary header for a parameter of the struct v. Proxies and browsers
// add the others.
func checkHeaders(header http.Header, v reflect.Value) error {
	var keys []string
	for key := range header {
		if option, hasPrefix := optionOf(key); hasPrefix || option == "ttl" || option == "idempotency-key" {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	for _, key := range keys {
		option, hasPrefix := optionOf(key)
		if similar := similarNames(option, namesOf(v)); len(similar) > 0 {
			return badRequest("unknown header %.40q; send %s in the query string or the body",
				key, strings.Join(similar, " or "))
		}
		if hasPrefix {
			return badRequest("unknown header %.40q; send parameters in the query string or the body, "+
				"and a credential as Authorization: Bearer CREDENTIAL", key)
		}
	}
	return nil
}

// optionOf returns the name of a header in lowercase and without the prefixes X- and Lockd-, and
// reports whether it has the latter.
func optionOf(key string) (option string, hasPrefix bool) {
	name := strings.ReplaceAll(strings.ToLower(key), "_", "-")
	return strings.CutPrefix(strings.TrimPrefix(name, "x-"), "lockd-")
}

// Fold returns a name in lowercase and without separators, so that held_by, heldBy, --held-by and
// names[] match the parameters that they stand for.
func Fold(name string) string { return strings.Join(splitWords(name), "") }

// splitWords splits a name in snake case, kebab case or camel case into lowercase words.
func splitWords(name string) []string {
	var b strings.Builder
	var previous rune
	for _, r := range name {
		if unicode.IsUpper(r) && unicode.IsLower(previous) {
			b.WriteByte(' ')
		}
		b.WriteRune(unicode.ToLower(r))
		previous = r
	}
	return strings.FieldsFunc(b.String(), func(r rune) bool { return strings.ContainsRune(" _-[]", r) })
}

// isOneEditApart reports whether at most one insertion, deletion, substitution or transposition
// turns a into b.
func isOneEditApart(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return (len(a) <= 1 && len(b) <= 1) || (len(a) == 2 && len(b) == 2 && a[0] == b[1] && a[1] == b[0])
}
