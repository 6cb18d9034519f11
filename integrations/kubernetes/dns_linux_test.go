package kubernetes_test

import (
	"maps"
	"net"
	"net/netip"
	"strings"
	"sync"

	"golang.org/x/net/dns/dnsmessage"
)

// dns answers for headless services: a pod's name has its address, and a service's name has those of all its pods.
type dns struct {
	mu   sync.Mutex // guards pods
	pods map[string]netip.Addr
}

func (d *dns) add(name string, address netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pods[name] = address
}

func (d *dns) remove(address netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.pods, func(_ string, a netip.Addr) bool { return a == address })
}

func (d *dns) lookup(name string) (found []netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for pod, address := range d.pods {
		if _, service, _ := strings.Cut(pod, "."); name == pod || name == service {
			found = append(found, address)
		}
	}
	return found
}

// serve returns when conn is closed.
func (d *dns) serve(conn net.PacketConn) {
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
					Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: address.As4()},
				})
			}
		}
		if answer, err := m.Pack(); err == nil {
			_, _ = conn.WriteTo(answer, from) // the resolver asks again
		}
	}
}
