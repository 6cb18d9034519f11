// Package proxy tests the HTTP port behind nginx, including the configuration in
// docs/reverse-proxy.md.
package proxy
