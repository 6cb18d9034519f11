package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
)

// A logLine is a parsed memberlist log message.
type logLine struct {
	level slog.Level
	text  string
}

// memberlist has no callbacks for suspicions and refutations, so they are detected in its log.
// suspectPrefix and suspectSuffix surround the name of a member whose probes have all failed. The
// refute prefixes start the messages about this node being suspected or declared dead.
// TestMemberIsSuspectedAndFails fails if memberlist changes the wording.
const (
	suspectPrefix       = "Suspect "
	suspectSuffix       = " has failed, no acks received"
	refuteSuspectPrefix = "Refuting a suspect message"
	refuteDeadPrefix    = "Refuting a dead message"
)

// unlabeledStream appears in memberlist's message about a connection that is not gossip, such as a
// new node checking whether its seed is a Raft port.
const unlabeledStream = `stream with unacceptable label ""`

// logHandler receives memberlist's log. It is called with locks held, so it only queues messages
// for Run.
type logHandler struct{ g *Gossip }

// Enabled implements slog.Handler.
func (logHandler) Enabled(context.Context, slog.Level) bool { return true }

// WithAttrs implements slog.Handler. memberlist does not use attributes.
func (h logHandler) WithAttrs([]slog.Attr) slog.Handler { return h }

// WithGroup implements slog.Handler. memberlist does not use groups.
func (h logHandler) WithGroup(string) slog.Handler { return h }

// Handle implements slog.Handler.
func (h logHandler) Handle(_ context.Context, r slog.Record) error {
	l, g := parseLogLine(r.Message), h.g
	if strings.Contains(l.text, unlabeledStream) {
		l.level = slog.LevelDebug
	} else if from, reason := g.parseMismatch(l.text); reason != nil {
		g.recordRejection(from, "", mismatchError{reason})
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if name, ok := parseSuspect(l.text); ok {
		g.counts.Suspicions++
		if m, ok := g.members[name]; ok {
			g.pending.addSuspect(m)
		}
	}
	if strings.HasPrefix(l.text, refuteSuspectPrefix) || strings.HasPrefix(l.text, refuteDeadPrefix) {
		g.counts.Refutations++
	}
	g.pending.addLogLine(l)
	g.wakeEventLoop()
	return nil
}

// parseMismatch returns the peer's address and the cause if a memberlist message reports a cluster
// name or encryption mismatch. memberlist logs such a message on every attempt.
func (g *Gossip) parseMismatch(text string) (from string, reason error) {
	text, from, _ = strings.Cut(text, " from=")
	if addr, err := netip.ParseAddrPort(from); err == nil {
		from = addr.Addr().Unmap().String() // omit the ephemeral port
	}
	switch _, label, _ := strings.Cut(text, "with unacceptable label "); {
	case label != "":
		return from, fmt.Errorf("peer uses gossip label %s, but this node's cluster name is %q",
			strings.TrimSuffix(label, ":"), g.opts.ClusterName)
	case strings.Contains(text, "no installed keys could decrypt"):
		return from, fmt.Errorf("peer uses a different gossip key; this node uses %s", g.describeKey())
	case strings.Contains(text, "encryption is configured but remote state is not encrypted"):
		return from, fmt.Errorf("peer does not encrypt gossip, but this node uses %s", g.describeKey())
	case strings.Contains(text, "remote state is encrypted and encryption is not configured"):
		return from, errors.New("peer encrypts gossip, but this node has no gossip key")
	}
	return "", nil
}

// describeKey describes the primary key for use in error messages.
func (g *Gossip) describeKey() string {
	if g.opts.Keyring == nil {
		return "no gossip key"
	}
	return "gossip key " + g.opts.Keyring.Primary().String()
}

func parseLogLine(text string) logLine {
	text = strings.TrimSpace(text)
	level := slog.LevelInfo
	for prefix, l := range map[string]slog.Level{
		"[DEBUG]": slog.LevelDebug, "[INFO]": slog.LevelDebug,
		"[WARN]": slog.LevelWarn, "[ERR]": slog.LevelWarn, "[ERROR]": slog.LevelWarn,
	} {
		if rest, ok := strings.CutPrefix(text, prefix); ok {
			level, text = l, strings.TrimSpace(rest)
			break
		}
	}
	return logLine{level, strings.TrimPrefix(text, "memberlist: ")}
}

func parseSuspect(text string) (name string, ok bool) {
	name, ok = strings.CutPrefix(text, suspectPrefix)
	if !ok {
		return "", false
	}
	return strings.CutSuffix(name, suspectSuffix)
}
