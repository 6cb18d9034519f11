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
// endpoint only as a URL, and sends the data to its default address if it cannot parse the URL.

// parseEndpoint converts the signal's endpoint to a URL. An invalid one removes the exporter otlp.
func (s *signal) parseEndpoint() {
	variable, text := s.otlpSetting("ENDPOINT")
	_, protocol := s.otlpSetting("PROTOCOL")
	_, insecure := s.otlpSetting("INSECURE")
	tlsVariable := s.tlsVariable()
	if text == "" {
		if tlsVariable == "" { // the specified default has the scheme http, but the SDK's has https
			s.setOTLP("INSECURE", "true")
		}
		return
	}
	u, err := endpointURL(text, protocol == "grpc", insecure == "true")
	if err != nil {
		s.report(fmt.Errorf("invalid %s (%w); %s are not exported", variable, err, strings.ToLower(s.name)))
		s.exporters = slices.DeleteFunc(s.exporters, func(name string) bool { return name == "otlp" })
		return
	}
	s.setOTLP("ENDPOINT", "")
	s.overrides[variable] = u.String() // the SDK appends the signal's path only to the general URL
	if tlsVariable == "" || !slices.Contains([]string{"http", "unix", "unix-abstract"}, u.Scheme) {
		return
	}
	s.report(fmt.Errorf("%s is ignored, because the scheme %s in %s turns off TLS; for TLS, use an https URL",
		tlsVariable, u.Scheme, variable))
	// With a certificate, the SDK would use TLS for gRPC and would fail for HTTP.
	s.setOTLP("CERTIFICATE", "")
	s.setOTLP("CLIENT_CERTIFICATE", "")
}

// tlsVariable returns a variable that asks for TLS, or "" if there is none.
func (s *signal) tlsVariable() string {
	if variable, insecure := s.otlpSetting("INSECURE"); insecure == "false" {
		return variable
	}
	for _, setting := range []string{"CERTIFICATE", "CLIENT_CERTIFICATE"} {
		if variable, file := s.otlpSetting(setting); file != "" {
			return variable
		}
	}
	return ""
}

// endpointURL parses an endpoint. For gRPC, it may also have the forms of "gRPC Name Resolution".
// The error does not contain text.
func endpointURL(text string, isGRPC, isInsecure bool) (*url.URL, error) {
	scheme, rest, _ := strings.Cut(strings.ToLower(text), ":")
	_, notPort := strconv.ParseUint(rest, 10, 16) // a host can have the name of a scheme
	isTarget := notPort != nil && slices.Contains([]string{"dns", "unix", "unix-abstract", "passthrough"}, scheme)
	switch {
	case (scheme == "http" || scheme == "https") && strings.HasPrefix(rest, "//"):
		return parseHTTPURL(text)
	case isGRPC:
		return parseGRPCTarget(text, isTarget)
	case isTarget || strings.Contains(text, "://"):
		return nil, errors.New("use an http or https URL, or set OTEL_EXPORTER_OTLP_PROTOCOL=grpc")
	case !isInsecure: // the address is as likely to be a gRPC port for another program
		return nil, errors.New("OTLP over HTTP requires a scheme; add http:// or https://, " +
			"or set OTEL_EXPORTER_OTLP_PROTOCOL=grpc")
	}
	return parseHTTPURL("http://" + text)
}

func parseHTTPURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	hint := netaddr.BracketHint(Mask("", text))
	// A password with an unescaped "/", "?" or "#" would be parsed as the host and the path.
	if err != nil || u.Host == "" || hint != "" || (u.User == nil && strings.Contains(text, "@")) {
		return nil, errors.New(cmp.Or(hint, "use a URL such as http://127.0.0.1:4318"))
	}
	return u, nil
}

func parseGRPCTarget(text string, hasScheme bool) (*url.URL, error) {
	hint := netaddr.BracketHint(Mask("", text))
	isValid := hint == ""
	if !hasScheme {
		address := strings.Trim(text, "/")
		_, _, err := netaddr.Parse(address, "443")
		isValid = isValid && err == nil && !strings.ContainsAny(address, "/@?#")
		text = (&url.URL{Scheme: "dns", Path: "/" + address}).String()
	}
	u, err := url.Parse(text)
	if err != nil || !isValid {
		return nil, errors.New(cmp.Or(hint, "use HOST:PORT, dns:///HOST:PORT, unix:PATH, or an http or https URL"))
	}
	return u, nil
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
