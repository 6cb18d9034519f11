package lockd

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"time"

	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/membership"
)

// maxListText is the number of characters that a node reports of a list setting.
const maxListText = 200

// sharedSettings returns the settings that should be the same on all members, by their keys in the
// configuration file. It omits those that have no effect on this node. c must have its defaults.
//
// Members compare the values as text, so a format must not change between versions. The values
// appear in health reports and must not contain secrets.
func (c *Config) sharedSettings() map[string]string {
	mayVote, hasTLS := !c.NonVoter, c.ClientTLS != nil
	settings := map[string]string{}
	for _, s := range []struct {
		key     string
		applies bool
		value   string
	}{
		{"audit", true, formatPresence(c.Audit != nil)},
		{"declared_size", mayVote, strconv.Itoa(c.DeclaredSize)},
		{"election_timeout", true, textvalue.FormatDuration(c.ElectionTimeout)},
		{"gossip_profile", c.ListenGossip != Off, string(cmp.Or(c.GossipProfile, membership.Default))},
		{"heartbeat", true, textvalue.FormatDuration(c.Heartbeat)},
		{"history_max_size", mayVote, formatBudget(c.HistoryMaxSize)},
		{"history_retention", mayVote, formatRetention(c.HistoryRetention)},
		{"job_prefixes", true, formatPrefixes(c.JobPrefixes)},
		{"lock_classes", mayVote, formatPrefixes(c.LockClasses)},
		{"max_state", mayVote, formatBudget(c.MaxState)},
		{"no_failure_hints", mayVote, strconv.FormatBool(c.NoFailureHints)},
		{"protect_quorum", mayVote, strconv.FormatBool(c.ProtectQuorum)},
		{"relay", mayVote, string(cmp.Or(c.Relay, RelayAuto))},
		{"replace_after", mayVote, textvalue.FormatDuration(c.ReplaceAfter)},
		{"tls_cert", true, formatPresence(hasTLS)},
		{"tls_client_ca", hasTLS, formatPresence(requiresCertificates(c.ClientTLS))},
		{"tls_mode", hasTLS, string(cmp.Or(c.TLSMode, TLSRequire))},
	} {
		if s.applies {
			settings[s.key] = s.value
		}
	}
	return settings
}

func formatPresence(isSet bool) string {
	if isSet {
		return "set"
	}
	return "unset"
}

// formatBudget formats a size exactly. It does not resolve the default, which depends on the host.
func formatBudget(bytes uint64) string {
	switch {
	case bytes == 0:
		return "unset"
	case bytes%(1<<20) == 0:
		return fmt.Sprintf("%dMiB", bytes>>20)
	}
	return fmt.Sprintf("%dB", bytes)
}

func formatRetention(d time.Duration) string {
	if d == HistoryOff {
		return Off
	}
	return textvalue.FormatDuration(d)
}

// formatPrefixes formats an unordered list. A checksum distinguishes lists that it shortens.
func formatPrefixes(prefixes []string) string {
	text := fmt.Sprintf("%q", slices.Sorted(slices.Values(prefixes)))
	if len(text) <= maxListText {
		return text
	}
	return fmt.Sprintf("%.*s... (checksum %08x)", maxListText, text, crc32.ChecksumIEEE([]byte(text)))
}
