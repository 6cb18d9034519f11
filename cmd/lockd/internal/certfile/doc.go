// Package certfile writes the certificates, keys and related files of "lockd tls" and "lockd
// setup". A failed write leaves the existing files unchanged.
package certfile
