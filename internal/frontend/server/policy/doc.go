// Package policy applies the access rules and the quotas to clients, and emits the audit records of
// their requests.
//
// A node has one [Policy], and each client connection has a [Principal]. A request passes
// [Principal.Check], or [Principal.Authorize] if it is a command, and then [Principal.CheckRate].
// The methods return rejections, and the caller sends them. Package request states the permission
// that each request type needs.
package policy
