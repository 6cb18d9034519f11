package httpapi

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/frontend/httpinput"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

const defaultTTL = time.Minute

// decode stores the parameters of the request in the struct that dst points to. See
// [httpinput.Decode].
func (req *request) decode(dst any) error { return httpinput.Decode(req.w, req.httpReq, dst) }

// decodeNamed is like decode, and then resolves the name. The argument name points to the field
// of dst that has the parameter "name".
func (req *request) decodeNamed(dst any, name *string) error {
	if err := req.decode(dst); err != nil {
		return err
	}
	return req.resolveName("name", *name)
}

// decodeName decodes a request whose only parameter is a name.
func (req *request) decodeName() error {
	var params struct {
		Name string `json:"name"`
	}
	return req.decodeNamed(&params, &params.Name)
}

// decodeRead decodes a request that reads one name, and returns its parameter "stale".
func (req *request) decodeRead() (stale bool, err error) {
	var params struct {
		Name  string `json:"name"`
		Stale bool   `json:"stale"`
	}
	err = req.decodeNamed(&params, &params.Name)
	return params.Stale, err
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

// leaseTTL is the parameter "ttl". It is 0 if the parameter is absent.
type leaseTTL duration

// UnmarshalText implements encoding.TextUnmarshaler. It rejects 0, which disables expiry in other
// lock services.
func (t *leaseTTL) UnmarshalText(text []byte) error {
	err := (*duration)(t).UnmarshalText(text)
	if err == nil && *t == 0 {
		return errors.New("every lease expires; use 1ms to 30d instead of 0")
	}
	return err
}

func (t leaseTTL) orDefault() time.Duration { return cmp.Or(time.Duration(t), defaultTTL) }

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

// pageLimit is the parameter "limit". It is 0 if the parameter is absent or empty.
type pageLimit int

// UnmarshalText implements encoding.TextUnmarshaler.
func (l *pageLimit) UnmarshalText(text []byte) error {
	if len(text) == 0 {
		return nil
	}
	n, err := strconv.Atoi(string(text))
	if err != nil || n < 1 || n > maxPageSize {
		return fmt.Errorf("%.24q is not an integer from 1 to %d", text, maxPageSize)
	}
	*l = pageLimit(n)
	return nil
}
