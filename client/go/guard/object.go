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

	maxObjectBytes = 64 << 20 // with the first line
	maxConflicts   = 100      // of one Read or Write
)

var (
	errConflict = errors.New("others keep changing it")
	errTooLarge = fmt.Errorf("it is larger than %d MiB", maxObjectBytes>>20)
)

// Object is an object of up to 64 MiB under an exclusive lock, in a store that obeys If-Match and If-None-Match on PUT, as S3 does. It is
// safe for concurrent use.
//
// The first line of the object is "lockd-fence TOKEN", and the data follows. Metadata would not do: an ETag may be a hash of the content
// alone, and would then still match the old holder's write. Never delete the object.
type Object struct {
	URL string

	// Do signs and sends a request. Default: the Do of http.DefaultClient.
	Do func(*http.Request) (*http.Response, error)
}

// version is one state of an object. The zero version is a missing object.
type version struct {
	etag  string
	fence uint64
	data  []byte
}

// Read raises the fence to the token and returns the data, which no earlier holder can change from then on. It creates a missing object,
// without data. The error is an ErrStale if the object has seen a higher token.
func (o Object) Read(ctx context.Context, token uint64) (data []byte, err error) {
	err = o.update(ctx, token, func(v version) error {
		if data = v.data; v.fence == token {
			return nil
		}
		return o.put(ctx, v.etag, token, data)
	})
	if err != nil {
		return nil, err
	}
	return data, nil
}

// Write replaces the data. The error is an ErrStale if the object has seen a higher token. After any other error the write may still
// take effect, but not after a later holder has read.
func (o Object) Write(ctx context.Context, token uint64, data []byte) error {
	return o.update(ctx, token, func(v version) error { return o.put(ctx, v.etag, token, data) })
}

// update checks the token against the newest version and calls replace, until that meets no conflict.
func (o Object) update(ctx context.Context, token uint64, replace func(version) error) error {
	for conflicts := 0; ; conflicts++ {
		v, err := o.get(ctx)
		if err != nil {
			return fmt.Errorf("guard: read %q: %w", o.name(), err)
		}
		if token < v.fence {
			return stale(o.name(), token, v.fence)
		}
		if err = replace(v); err == nil {
			return nil
		}
		if !errors.Is(err, errConflict) || conflicts == maxConflicts {
			return fmt.Errorf("guard: write %q: %w", o.name(), err)
		}
	}
}

// name is the URL without its query, which may hold a signature.
func (o Object) name() string {
	name, _, _ := strings.Cut(o.URL, "?")
	return name
}

func (o Object) get(ctx context.Context) (version, error) {
	// A server that compresses its answer may change the ETag.
	r, err := o.send(ctx, http.MethodGet, http.Header{"Accept-Encoding": {"identity"}}, nil)
	switch {
	case err != nil:
		return version{}, err
	case r.status == http.StatusNotFound:
		return version{}, nil
	case r.status != http.StatusOK:
		return version{}, r.failure()
	case r.etag == "":
		return version{}, errors.New("the store has sent no ETag")
	}
	line, data, _ := bytes.Cut(r.body, []byte("\n"))
	number, marked := strings.CutPrefix(string(line), fencePrefix)
	fence, err := strconv.ParseUint(strings.TrimSpace(number), 10, 64)
	if !marked || err != nil {
		return version{}, fmt.Errorf("it does not begin with a line such as %q", fencePrefix+"0")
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
		return fmt.Errorf("%w: %w", errConflict, r.failure())
	}
	return r.failure()
}

type response struct {
	status int
	etag   string
	body   []byte
}

func (r response) failure() error { return fmt.Errorf("status %d: %.300q", r.status, r.body) }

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
	if failed, ok := errors.AsType[*url.Error](err); ok {
		failed.URL = o.name()
	}
	if err != nil {
		return response{}, err
	}
	defer func() { _ = r.Body.Close() }()
	if r.Request != nil && r.Request.Method != method { // its 200 would pass for that of the write
		return response{}, errors.New("a redirect has turned the PUT into a GET: use the final URL")
	}
	body, err = io.ReadAll(io.LimitReader(r.Body, maxObjectBytes+1))
	if len(body) > maxObjectBytes {
		err = errTooLarge
	}
	return response{status: r.StatusCode, etag: r.Header.Get("ETag"), body: body}, err
}
