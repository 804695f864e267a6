//go:build unix

package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestCommandsAsRootAdoptTheDirectoryOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("changing the owner of a file requires root")
	}
	const service = 61001
	admin := " --admin " + startMember(t, "one", t.TempDir()).addrs["admin"]
	t.Chdir(t.TempDir())
	if err := os.Chown(".", service, service); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"backup monday.strata" + admin,
		"backup backups --keep 2" + admin,
		"restore monday.strata --name one --data-dir lib/data",
		"recover --yes --data-dir lib/data",
		"export --data-dir lib/data --to zookeeper --force",
		"import --from zookeeper --name one --data-dir imported",
		"ca --dir certs --member one=127.0.0.1",
		"ca --dir certs --renew --agent web",
	} {
		expectCommand(t, line, 0, "")
		err := filepath.Walk(".", func(path string, info fs.FileInfo, err error) error {
			if err == nil && info.Sys().(*syscall.Stat_t).Uid != service {
				t.Errorf("after %q, root owns %s", line, path)
			}
			return err
		})
		if err != nil || t.Failed() {
			t.Fatal(err)
		}
	}
}
