// Package certs loads and issues TLS certificates. A [Reloader] reloads the files of each [Store]
// when they change, so certificates and certificate authorities (CAs) can be rotated without a
// restart.
//
//	store, err := certs.Open(certs.Options{
//		Cert: "node.pem", Key: "node.key", CA: "ca.pem", Node: certs.NodeName("lockd"),
//	})
//	if err != nil { … }
//	config, err := store.Peer() // for the Raft port
//	reloader := certs.NewReloader(store)
//	go reloader.Run(ctx, logger) // polls the files every ten seconds
//	err = reloader.Reload()      // reloads immediately, for example on SIGHUP
//
// # CA rotation
//
// Every handshake uses the current certificate and CAs. Existing connections are not affected by a
// reload. To rotate a CA without any node rejecting another:
//
//  1. Add the new CA to every CA file.
//  2. Replace the certificates.
//  3. Remove the old CA.
//
// A reload is atomic. If a file is unreadable, the key does not match or the certificate has
// expired, the previous certificates remain in use.
//
// # Authentication
//
// Only TLS 1.3 is supported. Session resumption is disabled, because a session ticket would remain
// valid after its CA is removed. A server with a CA file requires client certificates (mTLS).
//
// On a port that is reserved for nodes, a certificate must also contain [NodeName]. Otherwise any
// client with a certificate from the same CA could send Raft messages. For the same reason, nodes
// verify each other by that name rather than by host name.
//
// # Concurrency
//
// A Store is safe for concurrent use. No lock is held while files are read.
package certs
