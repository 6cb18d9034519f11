package httpinput

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"
)

// Limits of warnings. By default, nginx rejects a response whose header exceeds 4 KiB.
const (
	maxWarnings     = 8
	maxReportedName = 40  // bytes of an unknown name
	maxReportedText = 160 // bytes of an error message
)

// synonyms maps a parameter to the names and words that other lock services use for it, in the form
// that [Fold] returns.
var synonyms = map[string]string{
	"ttl": "timetolive timeout expire expires expiry expiration duration leasetime lifetime lease " +
		"seconds secs ex px hold maxage validity validfor extend",
	"wait":     "timeout block blocking nonblocking nowait try trylock retry retries deadline",
	"shared":   "mode read readonly write exclusive type kind",
	"slots":    "limit permits semaphore capacity max concurrency",
	"count":    "permits weight",
	"priority": "prio",
	"value":    "val data payload metadata",
	"identity": "owner holder",
	"id":       "uuid guid idempotency leaseid",
	"name":     "lock lockname resource",
	"names":    "locks keys resources",
	"grace":    "timeout ttl wait delay",
	"after":    "delay atleast keep",
	"now":      "force immediate immediately",
	"stale":    "allowstale consistency local",
	"prefix":   "namespace",
}

// Options that would change the effect of a request if they were supported.
var (
	unsupportedInWrites  = []string{"dryrun", "method", "cluster", "namespace", "ns", "dc", "cas"}
	unsupportedInAcquire = []string{"atleast", "lockdelay", "release", "unlock", "renew", "autorenew"}
)

// isCritical reports whether a caller would rely on a lock that it does not hold if the parameter
// were ignored.
func isCritical(name string) bool { return name == "ttl" || name == "after" || name == "names" }

// replacesCritical reports whether an unknown name can stand only for a critical parameter that
// a write lacks. similar lists the parameters that the name resembles.
func (e endpoint) replacesCritical(similar []string) bool {
	return e.isWrite && len(similar) == 1 && isCritical(similar[0]) && !e.isGiven[similar[0]]
}

// extJSCacheBuster is a query parameter that Ext JS adds to requests. It does not stand for dc.
const extJSCacheBuster = "_dc"

// endpoint describes the input that an endpoint accepts.
type endpoint struct {
	names      []string // its parameters
	strictness Strictness
	isWrite    bool
	isGiven    map[string]bool // the folded names of the parameters in the request
}

// filter returns the known parameters that are not null, with their names normalized. It rejects
// the unknown ones or adds warnings for them. If e is strict, w may be nil.
func (e endpoint) filter(w http.ResponseWriter, params []param) (known []param, err error) {
	for _, p := range params {
		folded := Fold(p.name)
		if i := slices.IndexFunc(e.names, func(name string) bool { return Fold(name) == folded }); i >= 0 {
			p.name = e.names[i]
			if string(p.json) != "null" {
				known = append(known, p)
			}
			continue
		}
		similar, advice := e.similarNames(p.name), ""
		if len(similar) > 0 {
			advice = "; did you mean " + strings.Join(similar, " or ") + "?"
		}
		isUnsafe := e.replacesCritical(similar) || (e.isUnsupported(folded) && p.name != extJSCacheBuster)
		if p.isStrict(e.strictness) || isUnsafe {
			return nil, badRequest("unknown %s %.40q%s", p.kind(), p.name, cmp.Or(advice, " ("+e.describe()+")"))
		}
		Warn(w, "unknown "+p.kind()+" "+escapeName(p.name)+" was ignored"+advice)
	}
	return known, nil
}

// isUnsupported reports whether a folded name is an option that the endpoint must not ignore.
func (e endpoint) isUnsupported(name string) bool {
	return (e.isWrite && slices.Contains(unsupportedInWrites, name)) ||
		(slices.Contains(e.names, "wait") && slices.Contains(unsupportedInAcquire, name))
}

func (e endpoint) describe() string {
	if len(e.names) == 0 {
		return "this request has no parameters"
	}
	return "allowed: " + strings.Join(e.names, ", ")
}

// similarNames returns the parameters that an unknown name probably stands for.
func (e endpoint) similarNames(unknown string) (similar []string) {
	folded, words := Fold(unknown), splitWords(unknown)
	for _, name := range e.names {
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

// checkHeaders reports the headers that the caller expects to have an effect.
func (e endpoint) checkHeaders(w http.ResponseWriter, header http.Header) error {
	for _, key := range slices.Sorted(maps.Keys(header)) {
		name := strings.TrimPrefix(strings.ReplaceAll(strings.ToLower(key), "_", "-"), "x-")
		option, hasPrefix := strings.CutPrefix(name, "lockd-")
		switch {
		case hasPrefix && slices.Contains([]string{"credential", "auth", "authorization"}, option):
			// This is not an error, because the header may be meant for a proxy.
			Warn(w, "header "+escapeName(key)+" was ignored; send a credential as Authorization: Bearer CREDENTIAL")
		case hasPrefix || name == "ttl":
			similar, advice := e.similarNames(option), ""
			if len(similar) > 0 {
				advice = "; send " + strings.Join(similar, " or ") + " in the query string or the body"
			}
			// Caches and proxies have TTL headers of their own.
			isUnsafe := hasPrefix && e.replacesCritical(similar)
			if isUnsafe || (e.strictness == Strict && len(similar) > 0) {
				return badRequest("unknown header %.40s%s", key, advice)
			}
			Warn(w, "unknown header "+escapeName(key)+" was ignored"+advice)
		case name == "idempotency-key" && slices.Contains(e.names, "id"):
			Warn(w, "header "+key+" was ignored; use the parameter id")
		}
	}
	// Basic and Negotiate are usually meant for a proxy.
	scheme, _, _ := strings.Cut(strings.ToLower(header.Get("Authorization")), " ")
	if !slices.Contains([]string{"", "bearer", "basic", "negotiate"}, scheme) {
		Warn(w, "header Authorization was ignored; use the form Bearer CREDENTIAL")
	}
	return nil
}

// Warn adds a Warning header (RFC 7234, section 5.5) to the response. The text must be printable
// ASCII without quotation marks or backslashes.
func Warn(w http.ResponseWriter, text string) {
	switch n := len(w.Header()["Warning"]); {
	case n > maxWarnings:
		return
	case n == maxWarnings:
		text = "further warnings were omitted"
	}
	w.Header().Add("Warning", `299 lockd "`+text+`"`)
}

// escapeName makes a name from a request safe for [Warn].
func escapeName(name string) string {
	return "'" + url.QueryEscape(name[:min(len(name), maxReportedName)]) + "'"
}

// escapeMessage makes an error message, which may quote the request, safe for [Warn].
func escapeMessage(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '"':
			return '\''
		case r < ' ' || r > '~' || r == '\\':
			return '?'
		default:
			return r
		}
	}, text[:min(len(text), maxReportedText)])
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
