package buildinfo

import (
	"cmp"
	"fmt"
	"regexp"
	"runtime/debug"
	"time"
)

// Number is the version of the release that this source is, or works toward. The release tool reads
// this line, and TestCopiesOfNumber lists the files that repeat the number.
const Number = "0.6.0"

const modulePath = "github.com/lockd/lockd"

// Info identifies a build of lockd.
type Info struct {
	// Version is "v" and [Number] for a release. Other builds add build metadata (Semantic
	// Versioning 2.0.0, item 10), so that nodes that run different commits report different
	// versions: "+COMMIT", "+COMMIT.dirty" with uncommitted changes, or "+devel" without a commit.
	Version string
	// Commit is the hash of the commit or its first 12 digits. It is empty if it is unknown.
	Commit string
	// CommitTime is zero unless the binary was built in a checkout with version control stamping.
	CommitTime time.Time
}

// Read returns the Info of this binary.
func Read() Info {
	build, _ := debug.ReadBuildInfo()
	return describe(cmp.Or(build, new(debug.BuildInfo)))
}

// pseudoVersion matches the commit hash in a Go module pseudo-version.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`)

func describe(build *debug.BuildInfo) Info {
	module, settings := &build.Main, map[string]string{}
	for _, s := range build.Settings {
		settings[s.Key] = s.Value
	}
	for _, dep := range build.Deps {
		if dep.Path == modulePath { // another program embeds lockd, and the settings describe that program
			module, settings = cmp.Or(dep.Replace, dep), nil
		}
	}
	info := Info{Version: "v" + Number, Commit: settings["vcs.revision"]}
	info.CommitTime, _ = time.Parse(time.RFC3339, settings["vcs.time"])
	if m := pseudoVersion.FindStringSubmatch(module.Version); m != nil {
		info.Commit = cmp.Or(info.Commit, m[1])
	}
	if module.Version != info.Version {
		info.Version += fmt.Sprintf("+%.12s", cmp.Or(info.Commit, "devel"))
	}
	if settings["vcs.modified"] == "true" {
		info.Version += ".dirty"
	}
	return info
}
