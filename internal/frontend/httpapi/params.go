package httpapi

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/httpinput"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

const defaultTTL = time.Minute

// decode stores the parameters of the request in the struct that dst points to, and validates them.
// See [httpinput.DecodeValid].
func (req *request) decode(dst any, validate func() error) error {
	return httpinput.DecodeValid(req.w, req.httpReq, req.strictness, dst, validate)
}

// resolveName sets req.name to the value of a parameter that is an alternative to the path
// parameter. The errors do not include the value, because a lease reference is a secret.
func (req *request) resolveName(param, value string) error {
	if req.name != "" && value != "" && value != req.name {
		return invalidRequest("the parameter %s differs from the %[1]s in the path", param)
	}
	req.name = cmp.Or(req.name, value)
	if req.name == "" {
		return invalidRequest("missing %s", param)
	}
	return nil
}

// duration is a parameter in the syntax of [textvalue.ParseDuration].
type duration time.Duration

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *duration) UnmarshalText(text []byte) error {
	parsed, err := textvalue.ParseDuration(string(text))
	*d = duration(parsed)
	return err
}

// leaseTTL is the parameter "ttl".
type leaseTTL duration

// UnmarshalText implements encoding.TextUnmarshaler. It rejects the number 0, which disables expiry
// in other lock services.
func (t *leaseTTL) UnmarshalText(text []byte) error {
	err := (*duration)(t).UnmarshalText(text)
	if err == nil && *t == 0 && textvalue.IsNumber(string(text)) {
		return errors.New("every lease expires; use 1ms to 30d instead of 0")
	}
	return err
}

// UnmarshalJSON implements json.Unmarshaler. It accepts the string "0", for which 0.2.0 uses the
// default TTL.
func (t *leaseTTL) UnmarshalJSON(data []byte) error {
	var text string
	if json.Unmarshal(data, &text) != nil { // not a string
		return t.UnmarshalText(data)
	}
	return (*duration)(t).UnmarshalText([]byte(text))
}

// resolveTTL returns the TTL for a parameter that may be absent.
func (req *request) resolveTTL(ttl *leaseTTL) time.Duration {
	if ttl == nil {
		return defaultTTL
	}
	if *ttl == 0 { // 0.2.0 accepts "0" and "0s"
		httpinput.Warn(req.w, fmt.Sprintf("a ttl of 0 selects the default of %v", defaultTTL))
	}
	return cmp.Or(time.Duration(*ttl), defaultTTL)
}

var uuidPattern = regexp.MustCompile(`(?i)^(?:urn:uuid:|[{(])?(\w{8})-?(\w{4})-?(\w{4})-?(\w{4})-?(\w{12})[})]?$`)

// parseID parses 32 hexadecimal digits or a UUID in one of its usual notations.
func parseID(text string) (id [16]byte, ok bool) {
	groups := uuidPattern.FindStringSubmatch(strings.TrimSpace(text))
	if groups == nil {
		return id, false
	}
	_, err := hex.Decode(id[:], []byte(strings.Join(groups[1:], "")))
	return id, err == nil
}

// queryParams holds the parameters of a GET request and the first error from parsing them.
type queryParams struct {
	url.Values
	err error
}

// query reads the given parameters. See [httpinput.Values].
func (req *request) query(allowed ...string) *queryParams {
	values, err := httpinput.Values(req.w, req.httpReq, req.strictness, allowed...)
	return &queryParams{values, err}
}

// fail records an error, unless there is an earlier one.
func (p *queryParams) fail(err error) {
	if p.err == nil {
		p.err = err
	}
}

// logIndex parses a parameter as a log index. It returns 0 if the parameter is absent.
func (p *queryParams) logIndex(name string) uint64 {
	text := p.Get(name)
	if text == "" {
		return 0
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		p.fail(invalidRequest("invalid %s %q: must be a non-negative integer", name, text))
	}
	return n
}

// limit parses the parameter "limit" as an integer from 1 to maxPageSize. It returns fallback if
// the parameter is absent.
func (p *queryParams) limit(fallback int) int {
	text := p.Get("limit")
	if text == "" {
		return fallback
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > maxPageSize {
		p.fail(invalidRequest("invalid limit %q: must be an integer from 1 to %d", text, maxPageSize))
		return fallback
	}
	return n
}

// boolean parses a parameter as described for [httpinput.Flag].
func (p *queryParams) boolean(name string) bool {
	b, err := httpinput.Flag(p.Values, name)
	p.fail(err)
	return b
}

// readOptions returns the client options for the parameter "stale". A stale read does not request
// liveness, so that it never waits for the leader.
func (p *queryParams) readOptions() []client.ReadOption {
	if p.boolean("stale") {
		return []client.ReadOption{client.Stale()}
	}
	return []client.ReadOption{client.WithLiveness()}
}
