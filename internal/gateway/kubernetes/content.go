package kubernetes

import (
	"cmp"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"io"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	jsonType     = "application/json"
	protobufType = "application/vnd.kubernetes.protobuf"

	// maxBodySize is the maximum size of a request body in bytes, as in the HTTP API.
	maxBodySize = 256 << 10
)

// A format is a representation of a response.
type format int

const (
	formatJSON format = iota
	formatProtobuf
	formatTable // a meta.k8s.io/v1 Table in JSON, which kubectl prints
)

// negotiate returns the format that the client prefers among JSON and the given other formats.
func negotiate(header http.Header, others ...format) (format, error) {
	accept := strings.Join(header.Values("Accept"), ",")
	best, bestQuality := formatJSON, 0.0
	for entry := range strings.SplitSeq(cmp.Or(accept, jsonType), ",") {
		f, quality := parseAccept(entry)
		if quality > bestQuality && (f == formatJSON || slices.Contains(others, f)) {
			best, bestQuality = f, quality
		}
	}
	if bestQuality == 0 {
		return formatJSON, newStatus(http.StatusNotAcceptable, "NotAcceptable",
			"no supported media type in the Accept header %.200q; use %s", accept, jsonType)
	}
	return best, nil
}

// parseAccept parses one entry of an Accept header. The quality is 0 if the entry is not supported.
func parseAccept(entry string) (f format, quality float64) {
	mediaType, params, err := mime.ParseMediaType(entry)
	if err != nil {
		return formatJSON, 0
	}
	if quality, err = strconv.ParseFloat(cmp.Or(params["q"], "1"), 64); err != nil {
		return formatJSON, 0
	}
	switch as := params["as"]; {
	case as == "Table" && mediaType == jsonType && params["g"] == "meta.k8s.io" && params["v"] == "v1":
		return formatTable, quality
	case as != "":
	case mediaType == protobufType:
		return formatProtobuf, quality
	case mediaType == jsonType || mediaType == "application/*" || mediaType == "*/*":
		return formatJSON, quality
	}
	return formatJSON, 0
}

// mediaType returns the media type of the request's body.
func (r *request) mediaType() string {
	mediaType, _, _ := mime.ParseMediaType(cmp.Or(r.Header.Get("Content-Type"), jsonType))
	return mediaType
}

// readBody returns a body that has one of the media types and at most limit bytes.
func (r *request) readBody(limit int64, mediaTypes ...string) ([]byte, error) {
	if !slices.Contains(mediaTypes, r.mediaType()) {
		return nil, newStatus(http.StatusUnsupportedMediaType, "UnsupportedMediaType",
			"unsupported Content-Type %.100q; use %s", r.Header.Get("Content-Type"), strings.Join(mediaTypes, " or "))
	}
	if coding := r.Header.Get("Content-Encoding"); coding != "" && coding != "identity" {
		return nil, newStatus(http.StatusUnsupportedMediaType, "UnsupportedMediaType",
			"unsupported Content-Encoding %.100q; send the body uncompressed", coding)
	}
	body, err := io.ReadAll(http.MaxBytesReader(r.w, r.Body, limit))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return nil, newStatus(http.StatusRequestEntityTooLarge, "RequestEntityTooLarge",
			"the request body exceeds %d bytes", limit)
	} else if err != nil {
		return nil, badRequest("read request body: %v", err)
	}
	return body, nil
}

// readLease decodes the body of a request.
func (r *request) readLease() (*lease, error) {
	body, err := r.readBody(maxBodySize, jsonType, protobufType)
	if err != nil {
		return nil, err
	}
	l := new(lease)
	if r.mediaType() == protobufType {
		err = l.unmarshalProtobuf(body)
	} else {
		err = r.decodeJSON(body, l)
	}
	if err != nil {
		return nil, badRequest("invalid Lease in the request body: %.300v", err)
	}
	return l, nil
}

// decodeJSON decodes body into l, and reports unknown fields.
func (r *request) decodeJSON(body []byte, l *lease) error {
	if !utf8.Valid(body) {
		return errors.New("invalid UTF-8")
	}
	// Only a body with unknown fields must also be decoded as a document, to name all of them.
	if jsonv2.Unmarshal(body, l, json.DefaultOptionsV1(), jsonv2.RejectUnknownMembers(true)) == nil {
		return nil
	}
	*l = lease{}
	if err := json.Unmarshal(body, l); err != nil {
		return err
	}
	var document object
	if err := json.Unmarshal(body, &document); err != nil {
		return err
	}
	return r.removeUnknownFields(document, strings.EqualFold) // Unmarshal ignores case
}

// respond sends an object in the negotiated format. It ignores write errors, which mean that the
// client has disconnected.
func (r *request) respond(code int, object any) {
	if l, ok := object.(*lease); ok {
		r.transitions.observe(l)
	}
	r.limitResponse()
	if p, ok := object.(interface{ marshalProtobuf() []byte }); ok && r.format == formatProtobuf {
		r.w.Header().Set("Content-Type", protobufType)
		r.w.WriteHeader(code)
		_, _ = r.w.Write(p.marshalProtobuf())
		return
	}
	r.w.Header().Set("Content-Type", jsonType)
	r.w.WriteHeader(code)
	encoder := json.NewEncoder(r.w)
	if pretty, _ := strconv.ParseBool(r.query.Get("pretty")); pretty {
		encoder.SetIndent("", "  ")
	}
	_ = encoder.Encode(object)
}
