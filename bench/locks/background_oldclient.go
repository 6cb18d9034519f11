//go:build oldclient

package main

import client "github.com/lockd/lockd/client/go"

// backgroundRelease is never called, because this build runs only the clients of lockdRelease.
func backgroundRelease() client.Option { panic("this client has no background release") }
