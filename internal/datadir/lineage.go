package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// maxAncestors limits Lineage.Ancestors.
const maxAncestors = 16

// Lineage records that an operator has created a cluster from the data of another, by a recovery or
// an offline restore. It is zero for a cluster that was bootstrapped.
type Lineage struct {
	// Ancestors are the IDs of the clusters that this one replaces, the most recent first.
	Ancestors []string `json:"ancestors"`
	// Time is when the operator created the cluster.
	Time time.Time `json:"time"`
}

// IsZero reports whether the cluster replaces no other.
func (l Lineage) IsZero() bool { return len(l.Ancestors) == 0 }

// Supersedes reports whether the cluster with lineage l replaces the given other cluster. It does
// if it descends from that cluster, or is a later attempt to replace the same one.
func (l Lineage) Supersedes(cluster string, of Lineage) bool {
	return slices.Contains(l.Ancestors, cluster) || l.Time.After(of.Time) &&
		slices.ContainsFunc(of.Ancestors, func(id string) bool { return slices.Contains(l.Ancestors, id) })
}

// Replacing returns l with the given cluster and its ancestors added. cluster may be empty.
func (l Lineage) Replacing(cluster string, of Lineage) Lineage {
	merged := Lineage{Time: l.Time}
	for _, id := range slices.Concat([]string{cluster}, l.Ancestors, of.Ancestors) {
		if id != "" && len(merged.Ancestors) < maxAncestors && !slices.Contains(merged.Ancestors, id) {
			merged.Ancestors = append(merged.Ancestors, id)
		}
	}
	return merged
}

// ReadRestored returns the metadata of the directory at path, if an offline restore has filled it
// and no member has run in it since. It neither locks nor modifies the directory.
func ReadRestored(path string) (meta Meta, ok bool) {
	b, err := os.ReadFile(filepath.Join(path, MetaFile))
	if err != nil || json.Unmarshal(b, &meta) != nil {
		return Meta{}, false
	}
	_, err = os.Stat(filepath.Join(path, ClusterFile))
	return meta, !meta.Lineage.IsZero() && errors.Is(err, fs.ErrNotExist)
}

// MoveRestored moves the files of an offline restore to the directory to. The caller must hold the
// lock of from. After an interruption, ReadRestored still accepts from, and another call finishes
// the move.
func MoveRestored(from, to string) error {
	err := os.MkdirAll(to, 0o700)
	for _, name := range []string{StrongDir, pendingZnodesFile, MetaFile} {
		if err != nil {
			break
		}
		err = atomicfile.Rename(filepath.Join(from, name), filepath.Join(to, name))
		if errors.Is(err, fs.ErrNotExist) { // an interrupted call may not have synced it
			err = atomicfile.SyncDir(to)
		}
		if err == nil {
			err = atomicfile.SyncDir(from)
		}
	}
	if err != nil {
		return fmt.Errorf("coord: move the restored data to %s: %w", to, err)
	}
	return nil
}
