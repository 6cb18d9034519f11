package config

import (
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/lockd"
)

func TestServerConfig(t *testing.T) {
	c := &Config{Values: *Defaults()}
	c.InitialCluster = []string{"lockd-1=a:1", "b=b:1"}
	got, err := c.ServerConfig()
	if err != nil {
		t.Fatal(err)
	}
	members := []lockd.Member{{Name: "lockd-1", Raft: "a:1"}, {Name: "b", Raft: "b:1"}}
	if !slices.Equal(got.InitialCluster, members) {
		t.Errorf("InitialCluster = %+v, want %+v", got.InitialCluster, members)
	}
	if got.DataDir != defaultDataDir || got.MinFree != lockd.DefaultMinFree ||
		got.Limits.QueueBytes != 4<<20 || got.Limits.IdleTimeout != 30*time.Minute {
		t.Errorf("got %+v, want the default data directory and limits", got)
	}

	c.Dev = true
	if got, _ := c.ServerConfig(); !got.Memory || got.DataDir != "" {
		t.Errorf("with --dev: Memory = %t, DataDir = %q; want true and no directory", got.Memory, got.DataDir)
	}
}
