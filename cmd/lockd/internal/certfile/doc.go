// Package certfile writes the certificates, keys and related files of "lockd tls" and "lockd
// setup". A failed write leaves the existing files unchanged. The package also loads the key pair
// of a client.
package certfile
