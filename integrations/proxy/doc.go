// Package proxy tests the HTTP port behind nginx, including the configuration in
// docs/reverse-proxy.md, and the HAProxy configuration in docs/worker.md.
package proxy
