package client

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

const (
	endpointsVariable  = "LOCKD_ENDPOINTS"
	tlsVariable        = "LOCKD_TLS"
	caVariable         = "LOCKD_CACERT"
	certVariable       = "LOCKD_CERT"
	keyVariable        = "LOCKD_KEY"
	serverNameVariable = "LOCKD_SERVER_NAME"
	credentialVariable = "LOCKD_CREDENTIAL_FILE"
	insecureVariable   = "LOCKD_INSECURE"

	defaultPort     = "7400"
	defaultEndpoint = "127.0.0.1:" + defaultPort
)

// NewFromEnv returns a client with the configuration of [ConfigFromEnv].
func NewFromEnv() (*Client, error) {
	cfg, err := ConfigFromEnv()
	if err != nil {
		return nil, err
	}
	return New(cfg)
}

// ConfigFromEnv returns the configuration that the environment describes. The lockd command and the
// clients for other languages read the same variables:
//
//	LOCKD_ENDPOINTS        addresses, separated by commas or spaces; default 127.0.0.1:7400
//	LOCKD_TLS              true or false; if true, the client uses TLS
//	LOCKD_CACERT           Config.CAFile; enables TLS
//	LOCKD_CERT, LOCKD_KEY  Config.CertFile and Config.KeyFile; enable TLS
//	LOCKD_SERVER_NAME      the name in the nodes' certificates; used only with TLS
//	LOCKD_CREDENTIAL_FILE  Config.CredentialFile
//	LOCKD_INSECURE         true or false; Config.Insecure
//
// The default port of an address is 7400. An address that starts with tls:// or https:// enables
// TLS for all nodes. A blank variable counts as unset. White space and quotation marks around a
// value are ignored.
//
// The error names every variable that is invalid or refers to an unusable file. It is also an error
// if LOCKD_ENDPOINTS is unset but a variable such as LOCKD_ENDPOINT or LOCKD_ADDR is set, because
// the client would otherwise take its locks on a local node.
//
// The caller can change the result before passing it to [New], which reads LOCKD_IDENTITY if
// Config.Identity is empty.
func ConfigFromEnv() (Config, error) {
	cfg := Config{
		CAFile: getenv(caVariable), CertFile: getenv(certVariable), KeyFile: getenv(keyVariable),
		CredentialFile: getenv(credentialVariable),
	}
	endpoints, hasTLSScheme, endpointsErr := endpointsFromEnv()
	cfg.Endpoints = endpoints
	isInsecure, insecureErr := boolFromEnv(insecureVariable)
	cfg.Insecure = isInsecure
	isTLS, tlsErr := boolFromEnv(tlsVariable)
	if isTLS || hasTLSScheme || cfg.CAFile != "" || cfg.CertFile != "" {
		cfg.TLS = &tls.Config{MinVersion: tls.VersionTLS13, ServerName: getenv(serverNameVariable)}
	}
	err := errors.Join(endpointsErr, tlsErr, insecureErr,
		checkFiles(caVariable, &Config{CAFile: cfg.CAFile}),
		checkFiles(certVariable+" and "+keyVariable, &Config{CertFile: cfg.CertFile, KeyFile: cfg.KeyFile}),
		checkFiles(credentialVariable, &Config{CredentialFile: cfg.CredentialFile}))
	if err != nil {
		return Config{}, err
	}
	return cfg, nil
}

// getenv returns the value of a variable without surrounding white space and quotation marks. The
// environment files of Docker pass both on unchanged.
func getenv(name string) string {
	value := strings.TrimSpace(os.Getenv(name))
	for _, quote := range []string{`"`, `'`} {
		inner, hasPrefix := strings.CutPrefix(value, quote)
		inner, hasSuffix := strings.CutSuffix(inner, quote)
		if hasPrefix && hasSuffix && !strings.Contains(inner, quote) {
			return strings.TrimSpace(inner)
		}
	}
	return value
}

// endpointsFromEnv returns the endpoints as host:port, and whether the scheme of one requires TLS.
func endpointsFromEnv() (endpoints []string, isTLS bool, err error) {
	value := getenv(endpointsVariable)
	if value == "" {
		return []string{defaultEndpoint}, false, checkMisnamedEndpoints()
	}
	if strings.Contains(value, "@") { // check before splitting, so that no part of a password is quoted
		return nil, false, fmt.Errorf("client: %s: use host:port, without a user name or password", endpointsVariable)
	}
	for _, text := range splitEndpoints(value) {
		address, hasTLSScheme, err := netaddr.Parse(text, defaultPort)
		if err != nil {
			return nil, false, fmt.Errorf("client: %s: %w", endpointsVariable, err)
		}
		if hint := netaddr.BracketHint(text); hint != "" {
			return nil, false, fmt.Errorf("client: %s: ambiguous address %q (%s)", endpointsVariable, text, hint)
		}
		endpoints, isTLS = append(endpoints, address), isTLS || hasTLSScheme
	}
	if len(endpoints) == 0 {
		return nil, false, fmt.Errorf("client: %s %q contains no address", endpointsVariable, value)
	}
	return endpoints, isTLS, nil
}

func splitEndpoints(list string) (items []string) {
	for text := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
		items = append(items, strings.Trim(text, `"'`))
	}
	return items
}

// checkMisnamedEndpoints returns an error if a variable that probably stands for LOCKD_ENDPOINTS
// selects a node other than the default.
func checkMisnamedEndpoints() error {
	const words = "ENDPOINT ADDR ADDRS ADDRESS ADDRESSES HOST HOSTS NODES SERVER SERVERS URL URLS URI"
	for word := range strings.FieldsSeq(words) {
		name := "LOCKD_" + word
		value := getenv(name)
		address, isTLS, _ := netaddr.Parse(value, defaultPort) // empty if it is invalid
		isDefault := !isTLS && (address == defaultEndpoint || address == "localhost:"+defaultPort)
		if value != "" && !isDefault {
			return fmt.Errorf("client: unknown environment variable %s (did you mean %s?)", name, endpointsVariable)
		}
	}
	return nil
}

func boolFromEnv(name string) (bool, error) {
	value := getenv(name)
	if value == "" {
		return false, nil
	}
	isTrue, err := textvalue.ParseBool(value)
	if err != nil {
		return false, fmt.Errorf("client: %s: %w", name, err)
	}
	return isTrue, nil
}

// checkFiles returns an error that names the variables if New would reject the files in cfg. It
// skips pipes, which can be read only once.
func checkFiles(variables string, cfg *Config) error {
	if (cfg.CertFile == "") != (cfg.KeyFile == "") {
		return fmt.Errorf("client: %s must be set together", variables)
	}
	isPipe := false
	for _, file := range []string{cfg.CAFile, cfg.CertFile, cfg.KeyFile, cfg.CredentialFile} {
		if strings.Contains(file, "-----BEGIN") { // the error must not quote a private key
			return fmt.Errorf("client: %s: use the path of a file, not its contents", variables)
		}
		if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() && !info.IsDir() {
			isPipe = true
		}
	}
	if isPipe {
		return nil
	}
	if _, err := newCredentialStore(cfg); err != nil {
		return fmt.Errorf("client: %s: %w", variables, err)
	}
	return nil
}
