// Package frames lets tests write protocol messages to a connection. The server and the client use
// their own send queues instead.
package frames
