package kubernetes_test

import (
	"maps"
	"net"
	"net/netip"
	"strings"
	"sync"

	"golang.org/x/net/dns/dnsmessage"
)

// dnsServer resolves the names of headless services. A pod name resolves to the pod's address, and
// a service name resolves to the addresses of all its pods.
type dnsServer struct {
	mu   sync.Mutex // guards pods
	pods map[string]netip.Addr
}

func (d *dnsServer) add(name string, address netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pods[name] = address
}

func (d *dnsServer) remove(address netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.pods, func(_ string, a netip.Addr) bool { return a == address })
}

func (d *dnsServer) lookup(name string) (addrs []netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for pod, address := range d.pods {
		if _, service, _ := strings.Cut(pod, "."); name == pod || name == service {
			addrs = append(addrs, address)
		}
	}
	return addrs
}

// serve handles DNS queries until conn is closed.
func (d *dnsServer) serve(conn net.PacketConn) {
	buffer := make([]byte, 1500)
	for {
		n, from, err := conn.ReadFrom(buffer)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(buffer[:n]) != nil || len(m.Questions) != 1 {
			continue
		}
		q := m.Questions[0]
		m.Response, m.Authoritative, m.RCode = true, true, dnsmessage.RCodeNameError
		for _, address := range d.lookup(q.Name.String()) {
			m.RCode = dnsmessage.RCodeSuccess
			if q.Type == dnsmessage.TypeA {
				m.Answers = append(m.Answers, dnsmessage.Resource{
					Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
					Body:   &dnsmessage.AResource{A: address.As4()},
				})
			}
		}
		if response, err := m.Pack(); err == nil {
			_, _ = conn.WriteTo(response, from) // the resolver retries on failure
		}
	}
}
