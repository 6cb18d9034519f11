package main

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/lockd/locktable"
)

func (p *program) versionCommand() *cli.Command {
	return &cli.Command{
		Name: "version", Category: groupOther, Usage: "Print version information", UsageText: "lockd version",
		Description: `Prints the version and commit of this binary. It also prints the supported
ranges of client protocol versions, cluster versions and data directory formats.

Examples:
lockd version
lockd version -o json`,
		Action: p.action(runVersion),
	}
}

// buildView is the output of "lockd version".
type buildView struct {
	Version  string `json:"version"`
	Commit   string `json:"commit"` // empty if the Go tool did not record it
	Go       string `json:"go"`
	Platform string `json:"platform"`
	Formats  struct {
		Protocol versionRange `json:"protocol"`
		Cluster  versionRange `json:"cluster_version"`
		DataDir  versionRange `json:"data_directory"`
	} `json:"formats"`
}

type versionRange struct {
	Min int `json:"min"`
	Max int `json:"max"`
}

func (r versionRange) String() string {
	if r.Min == r.Max {
		return fmt.Sprint(r.Min)
	}
	return fmt.Sprintf("%d-%d", r.Min, r.Max)
}

func runVersion(_ context.Context, c *cmdContext) error {
	if _, err := c.args(); err != nil {
		return err
	}
	b := describeBuild(buildInfo())
	if c.JSON {
		return c.PrintJSON(b)
	}
	// Scripts parse this line, so its format must not change.
	_, err := fmt.Fprintf(c.Stdout, "lockd %s (%s, %s) commit %.12s, formats %s/%s/%s\n",
		b.Version, b.Go, b.Platform, cmp.Or(b.Commit, "unknown"), b.Formats.Protocol,
		b.Formats.Cluster, b.Formats.DataDir)
	return err
}

// pseudoVersion matches the commit hash in a Go module pseudo-version.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`)

func describeBuild(info *debug.BuildInfo) buildView {
	b := buildView{
		Version: info.Main.Version, Commit: buildSetting(info, "vcs.revision"),
		Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
	}
	if m := pseudoVersion.FindStringSubmatch(b.Version); m != nil {
		b.Commit = cmp.Or(b.Commit, m[1])
	}
	if b.Version == "" || b.Version == "(devel)" {
		b.Version = "devel"
		if b.Commit != "" {
			b.Version = fmt.Sprintf("devel-%.12s", b.Commit)
		}
	}
	b.Formats.Protocol = versionRange{wire.MinVersion, wire.MaxVersion}
	b.Formats.Cluster = versionRange{locktable.VersionFirst, locktable.MaxVersion}
	b.Formats.DataDir = versionRange{1, nodestore.IdentityFormat}
	return b
}

func version() string { return describeBuild(buildInfo()).Version }

// buildInfo returns the build information of this binary. It never returns nil.
func buildInfo() *debug.BuildInfo {
	if info, ok := debug.ReadBuildInfo(); ok {
		return info
	}
	return new(debug.BuildInfo)
}

func buildSetting(info *debug.BuildInfo, key string) string {
	for _, s := range info.Settings {
		if s.Key == key {
			return s.Value
		}
	}
	return ""
}
