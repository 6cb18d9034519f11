// Package adminclient sends the CLI's requests to the HTTP port of a node.
//
// Users select a cluster by its client endpoints, so a [Client] first has to find an HTTP port. It
// requests the status of each endpoint, derives candidate addresses from the responses, and
// verifies that the node at a candidate address belongs to the same cluster. The [Purpose] of a
// command determines which nodes qualify.
package adminclient
