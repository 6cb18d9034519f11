package redis_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/gateway/redis"
)

func TestWarningForClientWithSeveralAddresses(t *testing.T) {
	var log strings.Builder
	options := redis.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}
	withServer(t, setup{options: options}, func(t *testing.T, f *fixture) {
		const value = "4f1c9a77be02d35e6a10"
		const script = `EVAL "return redis.call('exists', KEYS[1])" 1 k `
		holder, other := f.dial(), f.dial()
		holder.run("MSETNX constant 1 k " + value + " => :1")
		for _, test := range []struct {
			conn     *testConn
			command  string
			warnings int
		}{
			{other, "SET k " + value + " NX", 1},
			{other, "MSETNX k " + value, 1},
			{other, script + value, 1},
			{other, "SET k other" + value + " NX", 0},
			{other, script + "other" + value, 0},
			{other, "SET constant 1 NX", 0},
			{other, "SET k " + value + " XX", 0},
			{holder, "SET k " + value + " NX", 0},
		} {
			test.conn.do(test.command)
			test.conn.do(test.command)
			advance(time.Minute)
			if got := log.String(); strings.Count(got, "one address") != test.warnings || strings.Contains(got, value) {
				t.Errorf("%s logged %q, want %d warnings without the value", test.command, got, test.warnings)
			}
			log.Reset()
		}
	})
}
