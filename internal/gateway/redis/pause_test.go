package redis

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestAgeOfInputIncludesPauses(t *testing.T) {
	const s = time.Second
	for name, test := range map[string]struct{ resume, send, notice, want time.Duration }{
		"no pause":         {resume: 0, send: 3 * s, want: 0},
		"during a pause":   {resume: 4 * s, send: 3 * s, want: 3 * s},
		"behind a backlog": {resume: 4 * s, send: 3 * s, notice: 5 * s, want: 8 * s},
		"after a pause":    {resume: 2 * s, send: 3 * s, want: 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			pauses := pauseDetector{now: time.Now}
			time.AfterFunc(test.resume, func() { pauses.run(t.Context()) })
			client, server := net.Pipe()
			stream := newStream(slowConn{server, func() { time.Sleep(test.notice) }}, &pauses)
			time.AfterFunc(test.send, func() { _, _ = client.Write([]byte("*")) })
			if err := stream.wait(time.Time{}); err != nil || stream.commandAge() != test.want {
				t.Errorf("%s: age %v, error %v; want %v", name, stream.commandAge(), err, test.want)
			}
		})
	}
}

// A slowConn imitates a reader that is scheduled late.
type slowConn struct {
	net.Conn
	stall func()
}

func (c slowConn) Read(b []byte) (int, error) {
	defer c.stall()
	return c.Conn.Read(b)
}
