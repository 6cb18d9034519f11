package main

import (
	"context"
	"fmt"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// When and how often people are told what a request waits for.
const (
	waitShownAfter  = time.Second      // on a terminal, where nothing happens meanwhile
	waitShownEvery  = 2 * time.Second  // there
	waitLoggedAfter = 10 * time.Second // elsewhere, once: a short wait is not worth a mail of cron
)

// queued reports the holders and the queue position of a waiting request.
func (c *call) queued(q client.Queued) {
	holders := "held"
	if len(q.Holders) > 0 {
		holders = "held by " + apitypes.HoldersOf(q.Holders, len(q.Holders))
	}
	place := "next in the queue"
	if q.Ahead > 0 {
		place = fmt.Sprintf("%d ahead in the queue", q.Ahead)
	}
	c.detail("waiting: %s, %s", holders, place)
	if !c.verbose && !c.quiet {
		c.answered()
		c.waitOver = c.tellWait()
	}
}

// answered ends what queued began.
func (c *call) answered() {
	if c.waitOver != nil {
		c.waitOver()
		c.waitOver = nil
	}
}

// tellWaiting tells what a request waits for until the function that it returns is called.
func (c *call) tellWaiting(ctx context.Context, why func(context.Context) (client.Why, error)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		line, pause := c.progress("lockd: waiting:"), waitShownAfter
		if line.w == nil {
			pause = waitLoggedAfter
		}
		defer line.end()
		for paused(ctx, pause) {
			text, err := c.waitsFor(ctx, why)
			switch {
			case err != nil: // the wait itself goes on, and will tell
			case line.w == nil:
				c.say("waiting: %s", text)
				return
			default:
				line.show(-1, text)
				pause = waitShownEvery
			}
		}
	}()
	return func() {
		cancel()
		<-ended
	}
}

// waitsFor says what a request waits for that stands in the queue.
func (c *call) waitsFor(ctx context.Context, why func(context.Context) (client.Why, error)) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	w, err := why(ctx)
	if err != nil {
		return "", err
	}
	place := "; next in the queue"
	if w.Ahead > 0 {
		place = fmt.Sprintf("; %d ahead in the queue", w.Ahead)
	}
	text := apitypes.Obstacle(w, place)
	switch {
	case w.Obstacle == client.ObstacleQueue && w.Ahead == 0 && len(w.Elsewhere) > 0: // it is the first itself
		text = apitypes.Quoted(w.Elsewhere) + " must be free too"
	case w.Obstacle == client.ObstacleUnknown: // a node of an earlier release
		text = fmt.Sprintf("%q is held by %s%s", w.Lock.Name, apitypes.HoldersOf(w.Lock.Holders, w.Lock.Held), place)
	case w.Obstacle == client.ObstacleQueue && w.Ahead == 0, w.Obstacle == client.ObstacleNone:
		text = "it is being granted"
	}
	if w.Holds > 0 {
		text += "; expected wait: " + expected(w)
	}
	return text, nil
}

// paused waits for a time, and reports false if ctx has ended before.
func paused(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
