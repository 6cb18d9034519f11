// Package shed admits the acquisitions of callers that do not pace themselves: the clients of a
// gateway and of the HTTP API. Renewals and releases do not pass through it.
//
// A [Lane] limits the acquisitions in flight. The others wait, and their sources take turns. A
// [Gate] bounds the waiting requests of all its lanes, because each occupies a connection.
//
// A long queue alone is no reason to reject a request. It also results from a burst, a stall or a
// large fixed set of callers, all of which the cluster serves eventually. A gate therefore sheds
// load only if demand keeps rising while the cluster makes progress. It then rejects the requests
// that have waited longest, so that the callers of admitted requests have time left.
package shed
