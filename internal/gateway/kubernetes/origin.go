package kubernetes

import (
	"crypto/sha256"
	"encoding/hex"
	"net"
	"os"
)

// An origin identifies the host from which a request came. It is part of a [record].
type origin struct {
	// Host is the client's IP address, or the gateway's host name for a loopback connection.
	Host string `json:"host"`
	// HostID distinguishes hosts of the same name, such as pods in different clusters. It is empty
	// for an IP address, if the system provides no ID, and in records that 0.3.0 stored.
	HostID string `json:"hostID,omitempty"`
}

// matches reports whether o and other can be the same host.
func (o origin) matches(other origin) bool {
	return o.Host == other.Host && (o.HostID == other.HostID || o.HostID == "" || other.HostID == "")
}

// String implements [fmt.Stringer].
func (o origin) String() string {
	if o.HostID == "" {
		return o.Host
	}
	return o.Host + " (ID " + o.HostID + ")"
}

// originOf returns the origin of a client's address. For a loopback address it returns local, which
// distinguishes clients that each have a gateway on their own machine.
func originOf(address string, local origin) origin {
	host, _, err := net.SplitHostPort(address)
	if err != nil || net.ParseIP(host).IsLoopback() {
		return local
	}
	return origin{Host: host}
}

// localHostID returns an ID that is equal for exactly the processes that share this loopback
// interface, so it survives a restart of the gateway. It returns "" without Linux's /proc.
func localHostID() string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	namespace, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		return ""
	}
	sum := sha256.Sum256(append(boot, namespace...))
	return hex.EncodeToString(sum[:8])
}
