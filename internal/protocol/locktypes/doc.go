// Package locktypes defines the lock modes, end reasons, token check results, event kinds, limits
// and text rules that the clients, the protocol and the lock table share.
//
// The numeric values are part of the protocol and of the stored state, so they must never change.
package locktypes
