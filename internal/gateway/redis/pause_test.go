package redis

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestInputDuringAPauseIsOld(t *testing.T) {
	for isPaused, want := range map[bool]time.Duration{false: 0, true: 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var pauses pauseDetector
			if !isPaused {
				go pauses.run(t.Context())
			}
			client, server := net.Pipe()
			s := newStream(server, &pauses)
			time.AfterFunc(3*time.Second, func() { _, _ = client.Write([]byte("*")) })
			if err := s.wait(time.Time{}); err != nil || s.commandAge() != want {
				t.Errorf("paused=%t: age %v, error %v; want %v", isPaused, s.commandAge(), err, want)
			}
		})
	}
}
