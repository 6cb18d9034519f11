package nodetypes

import "time"

// Budget is a node's usage of a resource and its limit. The resources state, buffers and commands
// are measured in bytes. The resources connections, handshakes and keepalives are counted.
type Budget struct {
	Name  string `json:"budget"`
	Used  uint64 `json:"used"`
	Limit uint64 `json:"limit"`
}

// Percent returns the usage as a percentage of the limit.
func (b Budget) Percent() uint64 { return b.Used * 100 / max(b.Limit, 1) }

// InsecureClient describes the clients on one host that use one port without TLS or without a
// certificate.
type InsecureClient struct {
	Host  string `json:"host"`
	Port  string `json:"port"`  // "client" or "http"
	Lacks string `json:"lacks"` // the missing protection: "tls" or "certificate"
	// Connections is the number of open connections to the client port.
	Connections int `json:"connections"`
	// LastSeen is the time of the last HTTP request or closed connection. It is the current time
	// while a connection is open.
	LastSeen time.Time `json:"last_seen"`
}
