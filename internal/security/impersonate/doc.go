// Package impersonate tells a client in the context of a request that it asks for somebody else: a node's HTTP API does so for whoever has sent the HTTP request.
package impersonate
