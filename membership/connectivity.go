package membership

import (
	"errors"
	"net"
)

// maxPings is the number of pings that must fail before UDP is reported as broken. It allows for
// packet loss.
const maxPings = 3

// CheckConnectivity tests a member's gossip port with a UDP ping and with a full state sync over
// TCP, as in a join. It blocks for at most a few of the profile's probe timeouts plus one stream
// timeout.
func (g *Gossip) CheckConnectivity(m Member) (udpErr, tcpErr error) {
	g.mu.Lock()
	list := g.list
	g.mu.Unlock()
	if list == nil {
		err := errors.New("gossip has not started")
		return err, err
	}
	addr := &net.UDPAddr{IP: m.Address.Addr().AsSlice(), Port: int(m.Address.Port()), Zone: m.Address.Addr().Zone()}
	for range maxPings {
		_, udpErr = list.Ping(m.Peer.name(), addr)
		if udpErr == nil {
			break
		}
	}
	_, tcpErr = list.Join([]string{m.Address.String()})
	return udpErr, tcpErr
}
