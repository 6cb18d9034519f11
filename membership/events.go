package membership

import (
	"context"
	"log/slog"
)

// maxPending is the capacity of each queue that Run drains. Further items are dropped.
const maxPending = 128

// pendingEvents queues the events and log messages that arise in memberlist's callbacks, which must
// not block, until Run delivers them.
type pendingEvents struct {
	changed      bool // the member list has changed
	suspects     []Member
	rejections   []Rejection
	logLines     []logLine // memberlist log messages
	droppedLines int       // number of messages dropped because logLines was full
}

func (p *pendingEvents) addSuspect(m Member) {
	if len(p.suspects) < maxPending {
		p.suspects = append(p.suspects, m)
	}
}

func (p *pendingEvents) hasRoomForRejection() bool { return len(p.rejections) < maxPending }

// addRejection queues r. The caller must have checked hasRoomForRejection.
func (p *pendingEvents) addRejection(r Rejection) { p.rejections = append(p.rejections, r) }

func (p *pendingEvents) addLogLine(l logLine) {
	if len(p.logLines) < maxPending {
		p.logLines = append(p.logLines, l)
	} else {
		p.droppedLines++
	}
}

// deliver passes the events to the logger and the callbacks in o. It may block.
func (p *pendingEvents) deliver(ctx context.Context, o *Options) {
	for _, l := range p.logLines {
		o.Logger.Log(ctx, l.level, "gossip", slog.String("said", l.text))
	}
	if p.droppedLines > 0 {
		o.Logger.Warn("dropped gossip log messages", slog.Int("lines", p.droppedLines))
	}
	if p.changed && o.Events.Changed != nil {
		o.Events.Changed()
	}
	for _, m := range p.suspects {
		if o.Events.Suspect != nil {
			o.Events.Suspect(m)
		}
	}
	for _, r := range p.rejections {
		o.Logger.Warn("gossip join rejected",
			slog.String("address", r.Address), slog.String("node", r.Name), slog.Any("reason", r.Reason))
		if o.Events.Refused != nil {
			o.Events.Refused(r)
		}
	}
}
