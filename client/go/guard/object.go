package guard

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

const (
	fencePrefix = "lockd-fence "

	maxObjectBytes = 64 << 20 // including the fence line
	maxConflicts   = 100      // per call to Read or Write
)

var (
	errConflict = errors.New("too many concurrent modifications")
	errTooLarge = fmt.Errorf("object is larger than %d MiB", maxObjectBytes>>20)
)

// An Object is an object in a store such as S3 that is protected by an exclusive lock. The store
// must support If-Match and If-None-Match on PUT requests. The maximum object size is 64 MiB. An
// Object is safe for concurrent use.
//
// The stored object consists of the line "lockd-fence TOKEN" followed by the data. The token is not
// stored as metadata because an ETag may be a hash of the content alone. A new token in the
// metadata would then leave the ETag unchanged, and a conditional write by the previous holder
// would still succeed.
//
// On S3, the caller needs s3:ListBucket to read an object that does not exist yet. Without that
// permission, S3 responds with 403 Forbidden instead of 404 Not Found.
//
// Never delete the object.
type Object struct {
	// URL is the address of the object. Its query string is omitted from errors.
	URL string

	// Do signs and sends a request. If nil, [http.DefaultClient] is used.
	Do func(*http.Request) (*http.Response, error)
}

// A version is one state of an object. The zero value represents a missing object.
type version struct {
	etag  string
	fence uint64
	data  []byte
}

// Read stores token in the object and returns the data. After Read returns, earlier holders can no
// longer modify the object. A missing object is created with empty data. The error wraps [ErrStale]
// if the object contains a higher token.
func (o Object) Read(ctx context.Context, token uint64) (data []byte, err error) {
	err = o.update(ctx, token, func(v version) error {
		data = v.data
		if v.fence == token {
			return nil
		}
		return o.put(ctx, v.etag, token, data)
	})
	if err != nil {
		return nil, err
	}
	return data, nil
}

// Write replaces the data. The error wraps [ErrStale] if the object contains a higher token. After
// any other error, the write may still take effect, but never after a later holder has called Read.
func (o Object) Write(ctx context.Context, token uint64, data []byte) error {
	return o.update(ctx, token, func(v version) error { return o.put(ctx, v.etag, token, data) })
}

// update fetches the object, checks the token and calls replace. It retries up to maxConflicts
// times if the object is modified concurrently.
func (o Object) update(ctx context.Context, token uint64, replace func(version) error) error {
	for conflicts := 0; ; conflicts++ {
		v, err := o.get(ctx)
		if err != nil {
			return fmt.Errorf("guard: read %q: %w", o.name(), err)
		}
		if token < v.fence {
			return staleError(o.name(), token, v.fence)
		}
		if err = replace(v); err == nil {
			return nil
		}
		if !errors.Is(err, errConflict) || conflicts == maxConflicts {
			return fmt.Errorf("guard: write %q: %w", o.name(), err)
		}
	}
}

// name returns the URL without its query string, which may contain a signature.
func (o Object) name() string {
	name, _, _ := strings.Cut(o.URL, "?")
	return name
}

func (o Object) get(ctx context.Context) (version, error) {
	// Disable compression, because it can change the ETag.
	r, err := o.send(ctx, http.MethodGet, http.Header{"Accept-Encoding": {"identity"}}, nil)
	switch {
	case err != nil:
		return version{}, err
	case r.status == http.StatusNotFound:
		return version{}, nil
	case r.status == http.StatusForbidden:
		return version{}, fmt.Errorf("%w (S3 also responds with 403 for a missing object unless the caller has "+
			"s3:ListBucket; grant that permission or create the object first)", r.statusError())
	case r.status != http.StatusOK:
		return version{}, r.statusError()
	case r.etag == "":
		return version{}, errors.New("response has no ETag")
	}
	line, data, _ := bytes.Cut(r.body, []byte("\n"))
	number, hasPrefix := strings.CutPrefix(string(line), fencePrefix)
	fence, err := strconv.ParseUint(strings.TrimSpace(number), 10, 64)
	if !hasPrefix || err != nil {
		return version{}, fmt.Errorf("object does not start with a fence line such as %q", fencePrefix+"0")
	}
	return version{etag: r.etag, fence: fence, data: data}, nil
}

func (o Object) put(ctx context.Context, etag string, token uint64, data []byte) error {
	line := fmt.Appendf(nil, "%s%d\n", fencePrefix, token)
	if len(line)+len(data) > maxObjectBytes {
		return errTooLarge
	}
	condition := http.Header{"If-Match": {etag}}
	if etag == "" {
		condition = http.Header{"If-None-Match": {"*"}}
	}
	r, err := o.send(ctx, http.MethodPut, condition, append(line, data...))
	if err != nil {
		return err
	}
	switch r.status {
	case http.StatusOK, http.StatusCreated, http.StatusNoContent:
		return nil
	case http.StatusPreconditionFailed, http.StatusConflict:
		return fmt.Errorf("%w: %w", errConflict, r.statusError())
	}
	return r.statusError()
}

type response struct {
	status int
	etag   string
	body   []byte
}

func (r response) statusError() error { return fmt.Errorf("status %d: %.300q", r.status, r.body) }

func (o Object) send(ctx context.Context, method string, header http.Header, body []byte) (response, error) {
	request, err := http.NewRequestWithContext(ctx, method, o.URL, bytes.NewReader(body))
	if err != nil {
		return response{}, err
	}
	request.Header = header
	if o.Do == nil {
		o.Do = http.DefaultClient.Do
	}
	r, err := o.Do(request)
	if urlErr, ok := errors.AsType[*url.Error](err); ok {
		urlErr.URL = o.name()
	}
	if err != nil {
		return response{}, err
	}
	defer func() { _ = r.Body.Close() }()
	// A redirect can turn a PUT into a GET, whose 200 would look like a successful write.
	if r.Request != nil && r.Request.Method != method {
		return response{}, errors.New("a redirect changed the PUT to a GET; use the final URL")
	}
	body, err = io.ReadAll(io.LimitReader(r.Body, maxObjectBytes+1))
	if len(body) > maxObjectBytes {
		err = errTooLarge
	}
	return response{status: r.StatusCode, etag: r.Header.Get("ETag"), body: body}, err
}
