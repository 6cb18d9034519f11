package membership

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/internal/platform/textfile"
)

// DefaultPort is the port that is used if a seed does not specify one.
const DefaultPort = 7402

// DefaultRaftPort is the default Raft port. A seed may specify a Raft port instead of a gossip
// port.
const DefaultRaftPort = 7401

// maxSeedAddresses is the maximum number of addresses that one seed resolves to.
const maxSeedAddresses = 64

// A Seed specifies where to find other nodes. It has one of these forms:
//
//	host:port                    an IP address, or all addresses of a host; the port is optional
//	dns+host:port                same as host:port
//	srv+_lockd._tcp.example.org  the targets and ports of an SRV record
//	file:///path                 a file with one seed per line, reread on every attempt
//
// In a file, # starts a comment.
type Seed struct {
	kind seedKind
	host string // host name, service name or file path
	port uint16
}

type seedKind byte

const (
	seedHost seedKind = iota
	seedDNS
	seedSRV
	seedFile
)

// ParseSeed parses a seed in one of the forms that are described at [Seed].
func ParseSeed(text string) (Seed, error) {
	text = strings.TrimSpace(text)
	if path, ok := strings.CutPrefix(text, "file://"); ok {
		if !strings.HasPrefix(path, "/") {
			return Seed{}, fmt.Errorf("invalid seed %q: the path must be absolute, as in file:///etc/lockd/seeds", text)
		}
		return Seed{kind: seedFile, host: path}, nil
	}
	if name, ok := strings.CutPrefix(text, "srv+"); ok {
		if name == "" {
			return Seed{}, fmt.Errorf("invalid seed %q: missing service name", text)
		}
		return Seed{kind: seedSRV, host: name}, nil
	}
	s := Seed{kind: seedHost, host: text, port: DefaultPort}
	if name, ok := strings.CutPrefix(text, "dns+"); ok {
		s.kind, s.host = seedDNS, name
	}
	if host, port, err := net.SplitHostPort(s.host); err == nil {
		n, err := strconv.ParseUint(port, 10, 16)
		if err != nil || n == 0 {
			return Seed{}, fmt.Errorf("invalid seed %q: port %q is not a number from 1 to 65535", text, port)
		}
		s.host, s.port = host, uint16(n)
	}
	s.host = strings.Trim(s.host, "[]")
	if _, err := netip.ParseAddr(s.host); (err != nil && strings.ContainsAny(s.host, ":/+ ")) || s.host == "" {
		if hint := netaddr.BracketHint(text); hint != "" {
			return Seed{}, fmt.Errorf("invalid seed %q: %s", text, hint)
		}
		return Seed{}, fmt.Errorf("invalid seed %q: expected host:port, dns+host:port, srv+service or file:///path",
			text)
	}
	return s, nil
}

// String returns the seed in the form that [ParseSeed] accepts.
func (s Seed) String() string {
	hostPort := net.JoinHostPort(s.host, strconv.Itoa(int(s.port)))
	switch s.kind {
	case seedFile:
		return "file://" + s.host
	case seedSRV:
		return "srv+" + s.host
	case seedDNS:
		return "dns+" + hostPort
	default:
		return hostPort
	}
}

// A Resolver performs DNS lookups. [net.Resolver] implements it.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

// Resolve returns the seed's current addresses, using the system resolver. It returns an error only
// if no address could be resolved.
func (s Seed) Resolve(ctx context.Context) ([]netip.AddrPort, error) {
	addresses, err := s.resolve(ctx, net.DefaultResolver)
	if len(addresses) > 0 {
		err = nil
	}
	return addresses, err
}

// resolve returns up to maxSeedAddresses addresses. If only some lookups fail, it returns the
// addresses that it found together with an error.
func (s Seed) resolve(ctx context.Context, r Resolver) (addresses []netip.AddrPort, err error) {
	switch s.kind {
	case seedFile:
		addresses, err = resolveFile(ctx, r, s.host)
	case seedSRV:
		addresses, err = resolveSRV(ctx, r, s.host)
	default:
		addresses, err = resolveHost(ctx, r, s.host, s.port)
	}
	if err != nil {
		err = fmt.Errorf("seed %s: %w", s, err)
	}
	return addresses[:min(len(addresses), maxSeedAddresses)], err
}

func resolveHost(ctx context.Context, r Resolver, host string, port uint16) ([]netip.AddrPort, error) {
	if a, err := netip.ParseAddr(host); err == nil {
		return []netip.AddrPort{netip.AddrPortFrom(a.Unmap(), port)}, nil
	}
	list, err := r.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	var addresses []netip.AddrPort
	for _, a := range list {
		addresses = append(addresses, netip.AddrPortFrom(a.Unmap(), port))
	}
	slices.SortFunc(addresses, netip.AddrPort.Compare) // the resolver's order varies between lookups
	return addresses, nil
}

func resolveSRV(ctx context.Context, r Resolver, name string) (addresses []netip.AddrPort, err error) {
	// Valid records may be returned along with an error.
	_, list, err := r.LookupSRV(ctx, "", "", name)
	for _, s := range list[:min(len(list), maxSeedAddresses)] {
		if s.Port == 0 {
			err = fmt.Errorf("SRV record for %s has no port", s.Target)
			continue
		}
		addrs, entryErr := resolveHost(ctx, r, s.Target, s.Port)
		if entryErr != nil {
			err = entryErr
		}
		addresses = append(addresses, addrs...)
	}
	return addresses, err
}

// maxSeedFileSize is the maximum size of a seed file in bytes.
const maxSeedFileSize = 64 << 10

func resolveFile(ctx context.Context, r Resolver, path string) (addresses []netip.AddrPort, err error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	if len(text) > maxSeedFileSize {
		return nil, fmt.Errorf("file is too large: %d bytes (the maximum is %d)", len(text), maxSeedFileSize)
	}
	for i, line := range strings.Split(string(text), "\n") {
		line, _, _ = strings.Cut(line, "#")
		if strings.TrimSpace(line) == "" {
			continue
		}
		s, entryErr := ParseSeed(line)
		if entryErr == nil && s.kind == seedFile {
			entryErr = fmt.Errorf("a seed file cannot refer to another file")
		}
		var addrs []netip.AddrPort
		if entryErr == nil {
			addrs, entryErr = s.resolve(ctx, r)
		}
		if entryErr != nil {
			err = fmt.Errorf("line %d: %w", i+1, entryErr)
		}
		addresses = append(addresses, addrs...)
	}
	return addresses, err
}
