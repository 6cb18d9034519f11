//go:build !linux

package socket

import (
	"net"
	"time"
)

// IdleTimes returns 0, because only Linux reports when a connection last received and sent data.
func IdleTimes(net.Conn) (sinceReceive, sinceSend time.Duration) { return 0, 0 }
