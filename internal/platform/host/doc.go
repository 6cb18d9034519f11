// Package host finds out what the machine allows a process, and how well it does: for "lockd doctor" and for the limits of a node.
package host
