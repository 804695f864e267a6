package fleet

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// A recovery changes two things that must agree: the member's Raft directory becomes that of a new
// cluster, and State records that the instance votes in a cluster that supersedes the previous one.
// With only the first, the other instances would never join the new cluster.
//
// A single rename decides both. BeginRecovery puts recoveryFile into the Raft directory. The
// recovery then moves that directory aside, to a name with a timestamp, and installs the new one.
//
//	location of recoveryFile   meaning
//	member/strong              the recovery has not taken effect, and the file is ignored
//	member/strong.TIMESTAMP    it has taken effect, and FinishRecovery must update State
//
// FinishRecovery deletes the file last, so the next start or recovery can repeat it.
const recoveryFile = "recovery.json"

// recovery is the content of recoveryFile.
type recovery struct {
	Cluster string    `json:"cluster"` // State.Cluster before the recovery
	Time    time.Time `json:"time"`
}

// BeginRecovery must precede the recovery of the member's Raft directory.
func (d *Dir) BeginRecovery() error {
	b, err := json.Marshal(recovery{Cluster: d.State().Cluster, Time: time.Now()})
	if err != nil {
		return fmt.Errorf("coord: encode %s: %w", recoveryFile, err)
	}
	return datadir.WriteFile(d.disk, filepath.Join(d.memberPath(), datadir.StrongDir), recoveryFile, b)
}

// RecoveryUnfinished reports whether a recovery has taken effect, but FinishRecovery has not
// completed.
func (d *Dir) RecoveryUnfinished() bool { return d.unfinishedRecovery() != "" }

// unfinishedRecovery returns the path of the recoveryFile that has been moved aside, or "". There
// is at most one, because a recovery begins by finishing the previous one.
func (d *Dir) unfinishedRecovery() string {
	entries, _ := os.ReadDir(d.memberPath()) // it may not exist; the member reports other errors
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), datadir.StrongDir+".") {
			continue
		}
		path := filepath.Join(d.memberPath(), e.Name(), recoveryFile)
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return ""
}

// FinishRecovery makes the instance the only voter of the recovered cluster, if a recovery is
// unfinished.
func (d *Dir) FinishRecovery() error {
	path := d.unfinishedRecovery()
	if path == "" {
		return nil
	}
	var r recovery
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	if err == nil {
		err = d.Update(r.apply)
	}
	if err == nil {
		err = os.Remove(path)
	}
	if err == nil {
		err = atomicfile.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return fmt.Errorf("coord: finish the recovery of %s: %w: run strata recover on it again", d.path, err)
	}
	return nil
}

// apply updates s for the recovered cluster, whose ID the instance learns when its member starts.
func (r *recovery) apply(s *State) (changed bool) {
	// Under release 0.2.0, a previous voter had the ID only in the identity, which is cleared now.
	if s.Cluster != r.Cluster && (s.Cluster != "" || s.Votes) {
		return false // s is updated already, or the instance has run in another cluster since
	}
	s.Lineage = datadir.Lineage{Time: r.Time}.Replacing(r.Cluster, s.Lineage)
	s.Cluster, s.Members, s.Founders, s.Votes = "", nil, nil, true
	return true
}
