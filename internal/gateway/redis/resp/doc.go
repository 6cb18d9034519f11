// Package resp implements the Redis serialization protocol, versions 2 and 3.
//
// A Value is a reply that is independent of the protocol version, and Append encodes it for one
// version. A Reader decodes the commands of a client within explicit limits. The protocol is
// specified at https://redis.io/docs/latest/develop/reference/protocol-spec/.
package resp
