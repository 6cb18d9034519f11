package doctor

import (
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/lockd"
)

// CheckJobTable warns if the job table is full.
func (r *Report) CheckJobTable(d *lockd.Diagnostics) {
	if d.JobTableFull {
		r.AddWarning("jobs", "cluster", apitypes.JobTableFullHint, apitypes.JobTableFullWarning)
	}
}
