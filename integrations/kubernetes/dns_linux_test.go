package kubernetes_test

import (
	"net"
	"net/netip"
	"sync"

	"golang.org/x/net/dns/dnsmessage"
	discovery "k8s.io/api/discovery/v1"
)

const domain = "cluster.local."

// dnsServer resolves the names of headless services from their EndpointSlices, as CoreDNS does. A
// pod name resolves to the pod's address, and a service name to the addresses of all its pods.
type dnsServer struct {
	mu      sync.Mutex                         // guards records
	records map[string]map[string][]netip.Addr // by EndpointSlice and DNS name
}

func (d *dnsServer) update(slice *discovery.EndpointSlice, deleted bool) {
	records := map[string][]netip.Addr{}
	service := slice.Labels[discovery.LabelServiceName] + "." + slice.Namespace + ".svc." + domain
	for _, e := range slice.Endpoints {
		if !deleted && *e.Conditions.Ready && e.Hostname != nil { // only a StatefulSet's pods have names
			for _, name := range []string{service, *e.Hostname + "." + service} {
				records[name] = append(records[name], netip.MustParseAddr(e.Addresses[0]))
			}
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.records[slice.Name] = records
}

func (d *dnsServer) lookup(name string) (addrs []netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, records := range d.records {
		addrs = append(addrs, records[name]...)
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
