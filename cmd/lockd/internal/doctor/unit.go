package doctor

import (
	"errors"
	"io/fs"

	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/installed"
	"github.com/lockd/lockd/lockd"
)

// CheckUnit checks the systemd unit of the local node. readErr is the error from reading the unit's
// settings, and running is true if the node has responded.
func (r *Report) CheckUnit(unit *installed.Unit, readErr error, settings *config.Config, running bool) {
	const check = "service"
	switch {
	case errors.Is(readErr, fs.ErrPermission):
		r.AddOK(check, "this node", "the settings of %s are checked only with sudo", installed.Node)
	case errors.Is(readErr, installed.ErrUnexpanded):
		r.AddWarning(check, "this node", "replace it with its value, or pass the node's settings", "%v", readErr)
	case readErr != nil:
		r.AddWarning(check, "this node", "correct the settings, or the next start fails", "%v", readErr)
	case !settings.Dev && !unit.RequiresMount(settings.DataDir):
		r.AddWarning(check, "this node",
			"run systemctl edit lockd, and add RequiresMountsFor="+settings.DataDir+" under [Unit]",
			"if %s is on a separate disk, the node can start without it", settings.DataDir)
	}
	if !running && !settings.IsNewNode() && settings.ListenHTTP != lockd.Off {
		r.AddProblem(check, "this node", "see: systemctl status lockd",
			"the node has data in %s but does not respond, so its cluster was not checked", settings.DataDir)
	}
}
