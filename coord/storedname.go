package coord

import (
	"encoding/json"
	"os"
	"path/filepath"
)

// StoredName returns the name of the member that owns the data directory dir. It returns "" if dir
// is not a data directory or is unreadable; [Open] reports the cause. It neither locks nor
// modifies dir.
func StoredName(dir string) string {
	var meta dirMeta
	b, err := os.ReadFile(filepath.Join(dir, metaFile))
	if err != nil || json.Unmarshal(b, &meta) != nil {
		return ""
	}
	return meta.Name
}
