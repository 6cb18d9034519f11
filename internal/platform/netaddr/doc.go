// Package netaddr parses and compares host:port addresses.
package netaddr
