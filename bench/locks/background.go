//go:build !oldclient

package main

import client "github.com/lockd/lockd/client/go"

func backgroundRelease() client.Option { return client.BackgroundRelease() }
