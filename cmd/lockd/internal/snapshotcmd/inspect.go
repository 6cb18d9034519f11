package snapshotcmd

import (
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/lockd"
)

func inspectCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "inspect",
		Usage:     "Verify a snapshot and summarize its contents",
		UsageText: "lockd snapshot inspect FILE",
		Description: `Reads and verifies the whole file. No cluster is needed. FILE may also be the
data directory of a stopped node, or - for standard input.

Examples:
lockd snapshot inspect lockd.snap
lockd snapshot inspect lockd.snap -o json`,
		Action: action(p, runSnapshotInspect),
	}
}

// snapshotView is the JSON output of "lockd snapshot inspect".
type snapshotView struct {
	File              string   `json:"file"`
	Bytes             int64    `json:"bytes"`
	SavedAt           string   `json:"saved_at"`
	Index             uint64   `json:"index"`
	Term              uint64   `json:"term"`
	Records           int      `json:"records"`
	Locks             int      `json:"locks"`
	Sessions          int      `json:"sessions"`
	ClusterTimeMillis int64    `json:"cluster_time_ms"`
	NewestToken       uint64   `json:"newest_token"`
	Incarnation       string   `json:"incarnation"`
	Voters            []string `json:"voters"`
	// RemainingEmbargoMillis is the part of an embargo that remained when the snapshot was saved.
	// An embargo is the period after a restore or recovery during which a cluster grants no locks.
	RemainingEmbargoMillis int64 `json:"grants_in_ms,omitempty"`
	KeysWithoutExpiry      int   `json:"keys_without_expiry,omitempty"`
	// Undated reports that SavedAt is only the modification time of the source.
	Undated          bool  `json:"undated,omitempty"`
	LongestTTLMillis int64 `json:"longest_ttl_ms"`
}

func newSnapshotView(file string, info lockd.SnapshotInfo) snapshotView {
	return snapshotView{
		file,
		info.Bytes,
		apitypes.FormatTime(info.Saved),
		info.Index,
		info.Term,
		info.Records,
		info.Locks,
		info.Sessions,
		apitypes.Milliseconds(info.Clock),
		info.Token,
		hex.EncodeToString(info.Incarnation[:]),
		append([]string{}, info.Voters...),
		apitypes.Milliseconds(info.RemainingEmbargo),
		info.KeysWithoutExpiry,
		info.Undated,
		apitypes.Milliseconds(info.LongestTTL),
	}
}

func runSnapshotInspect(_ context.Context, c *cmdContext) error {
	args, err := c.Args("FILE")
	if err != nil {
		return err
	}
	var info lockd.SnapshotInfo
	if in := c.stdinIfDash(args[0]); in != nil {
		info, err = lockd.InspectFrom(in)
	} else {
		info, err = lockd.Inspect(args[0])
	}
	if err != nil {
		return err
	}
	c.warnIfLogUnreadable(info)
	if c.JSON {
		return c.PrintJSON(newSnapshotView(args[0], info))
	}
	l := c.NewList("FIELD", "VALUE")
	for _, row := range [][2]string{
		{"file", args[0] + ", " + output.FormatBytes(info.Bytes) + ", verified"},
		{"saved", formatSaveTime(info)},
		{"as of", fmt.Sprintf("index %d, term %d", info.Index, info.Term)},
		{"locks", strconv.Itoa(info.Locks)},
		{"sessions", strconv.Itoa(info.Sessions)},
		{"longest TTL", formatOptionalDuration(info.LongestTTL)},
		{"newest token", strconv.FormatUint(info.Token, 10)},
		{"cluster time", textvalue.ApproxDuration(info.Clock)},
		{"incarnation", hex.EncodeToString(info.Incarnation[:])},
		{"embargo", formatOptionalDuration(info.RemainingEmbargo)},
	} {
		if err := l.Add(nil, row[0], row[1]); err != nil {
			return err
		}
	}
	for _, v := range info.Voters {
		if err := l.Add(nil, "voter", v); err != nil {
			return err
		}
	}
	if info.KeysWithoutExpiry > 0 {
		if err := l.Add(nil, "keys without expiry", strconv.Itoa(info.KeysWithoutExpiry)); err != nil {
			return err
		}
	}
	return l.Flush()
}

func formatOptionalDuration(d time.Duration) string {
	if d == 0 {
		return "none"
	}
	return textvalue.ApproxDuration(d)
}

func formatSaveTime(info lockd.SnapshotInfo) string {
	text := info.Saved.Local().Format(time.DateTime)
	switch {
	case info.Saved.IsZero():
		return "at an unknown time"
	case info.Undated:
		return "at an unknown time (last modified " + text + ")"
	}
	return text
}

// stdinIfDash returns standard input if file is "-", and nil otherwise.
func (c *cmdContext) stdinIfDash(file string) *os.File {
	if file == "-" {
		return c.Stdin
	}
	return nil
}

// warnIfLogUnreadable prints a warning if info describes a data directory whose log could not be
// read. The changes in that log are then missing.
func (c *cmdContext) warnIfLogUnreadable(info lockd.SnapshotInfo) {
	if info.LogError != nil {
		c.Warn(fmt.Sprintf("the log is unreadable, so changes after index %d are missing: %v",
			info.Index, info.LogError))
	}
}
