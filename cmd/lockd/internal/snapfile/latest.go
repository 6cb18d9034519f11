package snapfile

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// Latest returns the path of the most recent snapshot that [Add] has stored in dir. It fails if the
// snapshots are from several incarnations, because the most recent one could then come from an
// empty cluster that was created by accident.
func Latest(dir string) (string, error) {
	files, err := list(dir)
	if err != nil {
		return "", err
	}
	if len(files) == 0 {
		return "", fmt.Errorf("%s has no snapshots from \"lockd snapshot save --keep\"", dir)
	}
	slices.SortFunc(files, File.compare)
	names := map[string]string{} // of the most recent file of each incarnation
	for _, f := range files {
		names[f.Incarnation] = filepath.Base(f.Path)
	}
	if len(names) > 1 {
		return "", fmt.Errorf("%s has snapshots of several clusters, or from before a restore; "+
			"name the latest file of one of them: %s", dir, strings.Join(slices.Sorted(maps.Values(names)), ", "))
	}
	return files[len(files)-1].Path, nil
}
