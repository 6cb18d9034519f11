package telemetry

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
)

const (
	masked = "(masked)"

	// minSecretBytes keeps header values such as "1" from matching unrelated parts of a message.
	minSecretBytes = 4
	// minTokenBytes is the length from which a segment of a URL's path counts as a token.
	minTokenBytes = 20
)

// Mask returns the value of an OTEL_ variable with its secrets replaced by "(masked)".
func Mask(name, value string) string {
	if isSecret(name, value) {
		return masked
	}
	if name == resourceVariable { // these are public, because /metrics shows them
		return value
	}
	return maskURL(value, func(string) string { return masked })
}

// isSecret reports whether the whole value of a variable is a secret. A variable that should name
// a file sometimes has the file's content instead.
func isSecret(name, value string) bool {
	words := []string{"HEADER", "KEY", "SECRET", "PASSWORD", "TOKEN", "CREDENTIAL", "AUTH"}
	return strings.Contains(value, "PRIVATE KEY") ||
		slices.ContainsFunc(words, func(word string) bool { return strings.Contains(name, word) })
}

// maskURL replaces the parts of an address that can be credentials: the user information, the query
// and the tokens in the path. It does not use url.Parse, because text may be malformed.
func maskURL(text string, mask func(secret string) string) string {
	var prefix, query string
	if scheme, rest, ok := strings.Cut(text, "://"); ok && !strings.ContainsAny(scheme, ":@?#") {
		prefix, text = scheme+"://", rest
	}
	isHTTP := strings.HasPrefix(strings.ToLower(prefix), "http")
	if user, address, ok := strings.CutLast(text, "@"); ok {
		if strings.ContainsAny(user, "?#") { // the "@" may be part of the query
			return prefix + mask(text)
		}
		prefix, text = prefix+mask(user)+"@", address
	}
	if i := strings.IndexAny(text, "?#"); i >= 0 {
		text, query = text[:i], text[i:i+1]+mask(text[i+1:])
	}
	segments := strings.Split(text, "/")
	for i, segment := range segments {
		if isHTTP && i > 0 && len(segment) >= minTokenBytes {
			segments[i] = mask(segment)
		}
	}
	return prefix + strings.Join(segments, "/") + query
}

// newRedactor returns a replacer that substitutes the name of an OTEL_ variable in environ for each
// of its secrets. The SDK's errors can quote file names, URLs and the responses of a collector.
func newRedactor(environ []string) *strings.Replacer {
	type secret struct{ text, variable string }
	var secrets []secret
	for _, pair := range environ {
		name, value, _ := strings.Cut(pair, "=")
		if !strings.HasPrefix(name, "OTEL_") {
			continue
		}
		for _, text := range secretsOf(name, strings.TrimSpace(value)) {
			decoded, _ := url.PathUnescape(text) // empty on error
			secrets = append(secrets, secret{text, name}, secret{decoded, name})
			if _, token, ok := strings.CutLast(decoded, " "); ok { // as in "Bearer TOKEN"
				secrets = append(secrets, secret{token, name})
			}
		}
	}
	// A replacer prefers earlier arguments, and one secret can be a prefix of another.
	slices.SortStableFunc(secrets, func(a, b secret) int { return cmp.Compare(len(b.text), len(a.text)) })
	var pairs []string
	for _, s := range secrets {
		if len(s.text) >= minSecretBytes {
			pairs = append(pairs, s.text, "$"+s.variable)
		}
	}
	return strings.NewReplacer(pairs...)
}

// secretsOf returns the secret parts of a variable's value.
func secretsOf(name, value string) (secrets []string) {
	switch {
	case strings.HasSuffix(name, "_HEADERS"):
		for header := range strings.SplitSeq(value, ",") {
			_, headerValue, _ := strings.Cut(header, "=")
			secrets = append(secrets, headerValue)
		}
	case isSecret(name, value):
		secrets = append(secrets, value)
	default:
		maskURL(value, func(secret string) string {
			secrets = append(secrets, secret)
			return masked
		})
	}
	return secrets
}
