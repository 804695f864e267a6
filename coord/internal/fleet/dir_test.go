package fleet

import (
	"path/filepath"
	"testing"
)

func TestUnwritableDirKeepsFactsButNoPromises(t *testing.T) {
	d, err := OpenDir(t.TempDir(), "a")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	vote := func(s *State) bool { s.Votes = true; return true }
	if err := d.Update(vote); err != nil {
		t.Fatal(err)
	}
	d.path = filepath.Join(d.path, "missing")
	if err := d.clearVote(); err == nil || d.State().Votes {
		t.Errorf("clearVote() = %v with Votes %v, want an error and no vote", err, d.State().Votes)
	}
	if err := d.Update(vote); err == nil || d.State().Votes {
		t.Errorf("Update() = %v with Votes %v, want an error and no vote", err, d.State().Votes)
	}
}
