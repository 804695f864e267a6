package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var mondayInput = RestoreInput{Backup: "0a", Name: "one", Address: "10.0.0.1:7400"}

// restoreSteps are the writes of an offline restore, including those that only a crash exposes.
var restoreSteps = []struct {
	name string
	do   func(d *Dir) error
}{
	{"part of the record", func(d *Dir) error { return leaveFile(d.path, restoringFile+".17") }},
	{"the record", func(d *Dir) error {
		return d.BeginRestore(mondayInput, Lineage{Ancestors: []string{"old"}})
	}},
	{"the tree", func(d *Dir) error { return leaveFile(d.path, StrongDir, "stable.db") }},
	{"part of the znodes", func(d *Dir) error { return leaveFile(d.path, pendingZnodesFile+".4") }},
	{"the znodes", func(d *Dir) error { return d.SavePendingZnodes([]byte("znodes")) }},
	{"the last step", (*Dir).FinishRestore},
}

func leaveFile(elements ...string) error {
	file := filepath.Join(elements...)
	return errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, nil, 0o600))
}

// restoreUpTo returns a directory in which a restore has stopped after n of the restoreSteps.
func restoreUpTo(t *testing.T, n int) string {
	t.Helper()
	d, err := OpenForRestore(filepath.Join(t.TempDir(), "data"), "one")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for _, step := range restoreSteps[:n] {
		if err := step.do(d); err != nil {
			t.Fatalf("write %s: %v", step.name, err)
		}
	}
	return d.path
}

func repeatRestore(path string, in RestoreInput) error {
	d, err := OpenForRestore(path, in.Name)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.BeginRestore(in, Lineage{Ancestors: []string{"old"}}); err != nil {
		return err
	}
	return d.FinishRestore()
}

func TestInterruptedRestoreAcceptsSameInput(t *testing.T) {
	for i, step := range restoreSteps {
		t.Run("after "+step.name, func(t *testing.T) {
			path := restoreUpTo(t, i+1)
			if err := repeatRestore(path, mondayInput); err != nil {
				t.Fatalf("repeated restore = %v, want success", err)
			}
			if _, files, err := inspectRestore(path); err != nil || len(files) != 1 {
				t.Errorf("files after the repetition = %q, %v, want only %s", files, err, MetaFile)
			}
			if meta, ok := ReadRestored(path); !ok || meta.Name != "one" {
				t.Errorf("ReadRestored = %+v, %v, want the restored member", meta, ok)
			}
		})
	}
}

func TestInterruptedRestoreRefusesOtherInput(t *testing.T) {
	const withTree = 3
	for _, steps := range []int{withTree, len(restoreSteps)} {
		path := restoreUpTo(t, steps)
		for _, in := range []RestoreInput{
			{"0b", mondayInput.Name, mondayInput.Address},
			{mondayInput.Backup, "two", mondayInput.Address},
			{mondayInput.Backup, mondayInput.Name, "10.0.0.2:7400"},
		} {
			if err := repeatRestore(path, in); !errors.Is(err, ErrOtherRestore) {
				t.Errorf("restore of %+v after %d steps = %v, want ErrOtherRestore", in, steps, err)
			}
		}
		if _, err := os.Stat(filepath.Join(path, StrongDir, "stable.db")); err != nil {
			t.Errorf("the data after the refused restores: %v, want it kept", err)
		}
		err := CheckRestoreFinished(path)
		if got := err != nil && strings.Contains(err.Error(), "repeat"); got != (steps == withTree) {
			t.Errorf("CheckRestoreFinished after %d steps = %v, want advice only if unfinished", steps, err)
		}
	}
}

func TestRepeatedRestoreKeepsOtherData(t *testing.T) {
	for name, change := range map[string]func(path string) error{
		"a member has started":    func(path string) error { return leaveFile(path, "eventual", "incarnation") },
		"an instance has started": func(path string) error { return leaveFile(path, InstanceFile) },
		"an operator's copy":      func(path string) error { return leaveFile(path, pendingZnodesFile+".old") },
		"no record":               func(path string) error { return os.Remove(filepath.Join(path, MetaFile)) },
	} {
		t.Run(name, func(t *testing.T) {
			path := restoreUpTo(t, len(restoreSteps))
			// The change comes after Open, so that the check under the lock must detect it.
			d, err := OpenForRestore(path, "one")
			if err = errors.Join(err, change(path)); err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(d.BeginRestore(mondayInput, Lineage{}), d.Close()); !errors.Is(err, ErrDirInUse) {
				t.Errorf("BeginRestore = %v, want ErrDirInUse", err)
			}
			if d, err := OpenForRestore(path, "one"); err == nil {
				defer d.Close()
				if d.IsNew() {
					t.Error("OpenForRestore treats the directory as new, want it refused or used")
				}
			}
			if _, err := os.Stat(filepath.Join(path, StrongDir, "stable.db")); err != nil {
				t.Errorf("the data after the refused restore: %v, want it kept", err)
			}
		})
	}
}

func TestRunningRestoreIsNotRepeated(t *testing.T) {
	d, err := OpenForRestore(t.TempDir(), "one")
	if err == nil {
		defer d.Close()
		err = d.BeginRestore(mondayInput, Lineage{})
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := repeatRestore(d.path, mondayInput); !errors.Is(err, ErrDirInUse) {
		t.Errorf("concurrent restore = %v, want ErrDirInUse", err)
	}
}
