package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/cmd/strata/internal/clustercmd"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/platform"
)

func TestBackupReplacesOnlyEarlierBackupOfSameCluster(t *testing.T) {
	t.Parallel()
	mustRun := func(args ...string) string {
		t.Helper()
		code, stdout, stderr := runStrata(args...)
		if code != 0 {
			t.Fatalf("%v: %s", args, stderr)
		}
		return stdout
	}
	m, other := startMember(t, "one", t.TempDir()), startMember(t, "one", t.TempDir())
	earlier := mustRun("backup", "-", "--admin", m.addrs["admin"])
	mustRun("set", "/a", "1", "--members", m.addrs["members"])
	later := mustRun("backup", "-", "--admin", m.addrs["admin"])
	foreign := mustRun("backup", "-", "--admin", other.addrs["admin"])

	for name, tc := range map[string]struct {
		file                     clustercmd.BackupFile
		before, during, download string
		want                     error
	}{
		"earlier backup":     {before: earlier, download: later},
		"unchanged cluster":  {before: later, download: later},
		"later backup":       {before: later, download: earlier, want: clustercmd.ErrNotReplaced},
		"other cluster":      {before: foreign, download: later, want: clustercmd.ErrNotReplaced},
		"other file":         {before: "notes", download: later, want: clustercmd.ErrNotReplaced},
		"truncated download": {before: earlier, download: later[:99], want: coord.ErrBackup},
		"concurrent create":  {during: "notes", download: later, want: clustercmd.ErrNotReplaced},
		"concurrent write": {
			before: earlier, during: "notes", download: later, want: clustercmd.ErrNotReplaced,
		},
		"no-clobber": {
			file:   clustercmd.BackupFile{NoClobber: true},
			before: earlier, download: later, want: clustercmd.ErrNotReplaced,
		},
		"overwrite": {file: clustercmd.BackupFile{Overwrite: true}, before: foreign,
			download: later},
	} {
		t.Run(name, func(t *testing.T) {
			dir, want := t.TempDir(), ""
			tc.file.Path = filepath.Join(dir, "nightly")
			write := func(content string) {
				if content == "" {
					return
				}
				want = content
				if err := os.WriteFile(tc.file.Path, []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			write(tc.before)
			err := tc.file.Inspect()
			if err == nil {
				write(tc.during)
				_, err = tc.file.Save(strings.NewReader(tc.download))
			}
			if !errors.Is(err, tc.want) {
				t.Fatalf("got error %v, want %v", err, tc.want)
			}
			if err == nil {
				want = tc.download
			}
			if got, err := os.ReadFile(tc.file.Path); string(got) != want {
				t.Errorf("the file has the wrong content (error %v)", err)
			}
			if files, _ := os.ReadDir(dir); len(files) != 1 {
				t.Errorf("temporary files remain: %v", files)
			}
		})
	}

	nightly := []string{"backup", filepath.Join(t.TempDir(), "b"), "--admin", m.addrs["admin"]}
	mustRun(nightly...)
	mustRun(nightly...)
	expectFailure(t, []string{"--no-clobber"}, append(nightly, "--no-clobber")...)

	platform.RequireSymlinks(t)
	link := filepath.Join(t.TempDir(), "latest")
	if err := os.Symlink(nightly[1], link); err != nil {
		t.Fatal(err)
	}
	mustRun("backup", link, "--admin", m.addrs["admin"])
	if _, err := os.Readlink(link); err != nil {
		t.Errorf("the symbolic link was replaced: %v", err)
	}
}
