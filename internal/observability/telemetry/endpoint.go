package telemetry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/lockd/lockd/internal/platform/netaddr"
)

// This file applies "Endpoint" and "Insecure" of the OTLP exporter specification. The SDK reads an
// endpoint only as a URL, silently replaces any other with its default, and has different rules for
// each signal.

// An endpoint is the address of a collector.
type endpoint struct {
	url        string // an HTTP URL, or a gRPC target with a scheme
	isInsecure bool   // the connection does not use TLS
}

// useEndpoint rewrites the OTLP endpoint of a signal in the form that the SDK requires, until
// restore is called. It returns names, without otlp if the endpoint is invalid.
func (t *Telemetry) useEndpoint(signal string, names []string, isMinor bool) (usable []string, restore func()) {
	variable, text := otlpSetting(signal, "ENDPOINT")
	if text == "" || !slices.Contains(names, "otlp") {
		return names, func() {}
	}
	insecureVariable, insecure := otlpSetting(signal, "INSECURE")
	parse := parseHTTPEndpoint
	if _, protocol := otlpSetting(signal, "PROTOCOL"); protocol == "grpc" {
		parse = parseGRPCEndpoint
	}
	e, err := parse(text, insecure)
	if err != nil {
		t.addError(fmt.Errorf("invalid %s %q (%w); %s are not exported", variable, text, err, strings.ToLower(signal)),
			isMinor)
		return slices.DeleteFunc(names, func(name string) bool { return name == "otlp" }), func() {}
	}
	switch address, isPlain := strings.CutPrefix(e.url, "http://"); {
	case !isPlain || e.isInsecure:
	case signal == "LOGS": // Working configurations depend on plaintext here.
		t.addError(fmt.Errorf("logs are exported without TLS, although %s is false: use an https URL in %s",
			insecureVariable, variable), isMinor)
	default:
		e.url = "https://" + address // The SDK ignores INSECURE if the URL has such a scheme.
	}
	general := e.url
	if variable != otlpPrefix+"ENDPOINT" {
		general = "" // the SDK would parse it too, and print its errors
	}
	restoreGeneral := overrideEnv(otlpPrefix+"ENDPOINT", general)
	restoreEndpoint := overrideEnv(variable, e.url)
	restoreInsecure := overrideEnv(otlpPrefix+signal+"_INSECURE", strconv.FormatBool(e.isInsecure))
	return names, func() {
		restoreInsecure()
		restoreEndpoint()
		restoreGeneral()
	}
}

// parseHTTPEndpoint parses an endpoint for OTLP/HTTP. insecure is "true", "false" or empty.
func parseHTTPEndpoint(text, insecure string) (endpoint, error) {
	switch {
	case isHTTPURL(text):
		return parseURL(text, insecure)
	case strings.Contains(text, "://") || hasGRPCScheme(text):
		return endpoint{}, errors.New("use an http or https URL, or set OTEL_EXPORTER_OTLP_PROTOCOL=grpc")
	}
	e, err := parseURL("http://"+text, insecure)
	// Without this setting, the address is as likely to be a gRPC port for another program.
	if err == nil && insecure != "true" {
		err = errors.New("OTLP over HTTP requires a scheme; add http:// or https://, " +
			"or set OTEL_EXPORTER_OTLP_PROTOCOL=grpc")
	}
	return e, err
}

// parseGRPCEndpoint parses an endpoint for OTLP/gRPC, which may also have the forms of "gRPC Name
// Resolution". insecure is "true", "false" or empty.
func parseGRPCEndpoint(text, insecure string) (endpoint, error) {
	if isHTTPURL(text) {
		return parseURL(text, insecure)
	}
	if hint := netaddr.BracketHint(text); hint != "" {
		return endpoint{}, errors.New(hint)
	}
	e := endpoint{url: text, isInsecure: insecure == "true"}
	scheme, rest, _ := strings.Cut(text, ":")
	switch {
	case !hasGRPCScheme(text):
	case scheme == "ipv4" || scheme == "ipv6": // gRPC for Go has no resolvers for these
		text = rest
	default:
		e.isInsecure = e.isInsecure || (scheme == "unix" && insecure == "")
		_, err := url.Parse(text)
		return e, err
	}
	address := strings.Trim(text, "/")
	if _, _, err := netaddr.Parse(address, "443"); err != nil || strings.Contains(address, "://") {
		return endpoint{}, errors.New("use HOST:PORT, dns:///HOST:PORT, unix:PATH, or an http or https URL")
	}
	e.url = (&url.URL{Scheme: "dns", Path: "/" + address}).String()
	return e, nil
}

// parseURL parses an http or https URL. If its scheme contradicts the setting INSECURE, the result
// uses TLS, because the requests can contain credentials.
func parseURL(text, insecure string) (endpoint, error) {
	hint := netaddr.BracketHint(text)
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || hint != "" {
		return endpoint{}, errors.New(cmp.Or(hint, "use a URL such as http://127.0.0.1:4318"))
	}
	return endpoint{url: u.String(), isInsecure: u.Scheme == "http" && insecure != "false"}, nil
}

func isHTTPURL(text string) bool {
	scheme, _, ok := strings.Cut(strings.ToLower(text), "://")
	return ok && (scheme == "http" || scheme == "https")
}

// hasGRPCScheme reports whether text starts with a scheme of gRPC, as opposed to a host name.
func hasGRPCScheme(text string) bool {
	scheme, rest, ok := strings.Cut(text, ":")
	_, notPort := strconv.ParseUint(rest, 10, 16)
	return ok && notPort != nil &&
		slices.Contains([]string{"dns", "unix", "unix-abstract", "passthrough", "ipv4", "ipv6"}, scheme)
}

// withProtocolHint suggests gRPC if err shows that a port without TLS accepted the connection, but
// sent no HTTP response. The text of such an error depends on when the gRPC server's greeting
// arrives. Other errors are returned unchanged.
func withProtocolHint(err error) error {
	request, ok := errors.AsType[*url.Error](err)
	if !ok || request.Timeout() || errors.Is(err, context.Canceled) || !strings.HasPrefix(request.URL, "http://") {
		return err
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op != "read" && op.Op != "write" {
		return err
	}
	return fmt.Errorf("the collector sent no HTTP response (for a gRPC port such as 4317, "+
		"set OTEL_EXPORTER_OTLP_PROTOCOL=grpc; OTLP over HTTP usually has port 4318): %w", err)
}
