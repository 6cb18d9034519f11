package lockd_test

import (
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/lockd"
)

// TestLogNamesPeers uses nodes that find each other by gossip, so no setting lists their names.
func TestLogNamesPeers(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		var log strings.Builder // the handler serializes writes
		logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		sim.bootstrap(func(c *lockd.Config) { c.Logger = logger })
		sim.Nodes[2].Crash()
		time.Sleep(5 * time.Second)
		sim.Nodes[0].Crash()
		sim.Nodes[1].Crash()

		for _, message := range []string{"connected to peer", "peer connected", "cannot reach peer"} {
			if !regexp.MustCompile(`msg="` + message + `".* peer=n3\b`).MatchString(log.String()) {
				t.Errorf("no message %q names n3", message)
			}
		}
		for _, line := range regexp.MustCompile(`.* (peer|leader)=\d+\.[0-9a-f]+\s.*`).FindAllString(log.String(), -1) {
			t.Errorf("a message has an ID instead of a name: %s", line)
		}
	})
}
