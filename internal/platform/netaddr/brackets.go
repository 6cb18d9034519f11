package netaddr

import (
	"net/netip"
	"strconv"
	"strings"
)

// BracketHint returns advice such as "use brackets, as in [fd00::1]:7400" if text has an IPv6
// address without the brackets that a port or a URL requires. Otherwise it returns "". The address
// may follow a prefix such as "https://", "dns+" or "NAME=".
//
// A hint does not imply an error: "fd00::1:7400" is also a valid address without a port.
func BracketHint(text string) string {
	if strings.Contains(text, "@") { // the hint would repeat a password
		return ""
	}
	_, rest, isURL := strings.Cut(text, "://")
	if isURL {
		rest = strings.TrimLeft(rest, "/")
	} else {
		rest = text[strings.LastIndexAny(text, "=+")+1:]
	}
	address, _, _ := strings.Cut(rest, "/")
	host, hasPort := cutPort(address)
	if !hasPort && (!isURL || !IsIPv6(host)) {
		return ""
	}
	return "use brackets, as in " + strings.TrimSuffix(text, rest) + "[" + host + "]" + rest[len(host):]
}

// cutPort returns address without its last group, if that group is probably the port of an IPv6
// host. A short group is more likely to be the end of a valid address.
func cutPort(address string) (host string, hasPort bool) {
	host, port, ok := strings.CutLast(address, ":")
	if !ok {
		return address, false
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil || !IsIPv6(host) || (number < minLikelyPort && IsIPv6(address)) {
		return address, false
	}
	return host, true
}

// minLikelyPort is the lowest number that counts as a port at the end of a valid IPv6 address.
const minLikelyPort = 1000

// IsIPv6 reports whether host is an IPv6 address without brackets.
func IsIPv6(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Is6()
}
