package tlsmux

import (
	"crypto/tls"
	"net"
	"net/http"
)

// Listener is a listener whose connections are of type *Conn.
type Listener struct {
	net.Listener
	TLS *tls.Config
	// AcceptPlaintext allows connections that do not start with a TLS handshake.
	AcceptPlaintext bool
	// TrackCertificates makes Conn.Track also record TLS clients without a certificate.
	TrackCertificates bool
	// Clients is where Conn.Track records connections. It must not be nil.
	Clients *Clients
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &Conn{socket: &socket{Conn: conn, listener: l}}, nil
}

// optionalHeader is set in plaintext HTTP responses of a port that also accepts TLS. The admin
// commands of 0.5.0 switch to TLS only if they see it, and must work during a rolling upgrade.
const optionalHeader = "Lockd-Tls-Optional"

// Handler returns a handler that sets Request.TLS for requests that arrive on a Listener and then
// calls h. It is needed because package net/http sets that field before the protocol has been
// detected.
func Handler(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if local, ok := r.Context().Value(http.LocalAddrContextKey).(localAddr); ok {
			r = r.WithContext(r.Context()) // a handler must not modify the original request
			r.TLS = nil
			if local.conn.TLS() != nil {
				r.TLS = new(local.conn.ConnectionState())
			} else {
				w.Header().Set(optionalHeader, "true")
			}
		}
		h.ServeHTTP(w, r)
	})
}
