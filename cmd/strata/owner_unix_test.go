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

func TestDaemonAsRootReturnsFilesToTheDirectoryOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("changing the owner of a file requires root")
	}
	const service = 61001
	give := func(dir string) string {
		if err := os.Chown(dir, service, service); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	countFiles := func(dir string, uid uint32) (n int) {
		err := filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
			if err == nil && info.Sys().(*syscall.Stat_t).Uid == uid {
				n++
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	data, cache, backup := give(t.TempDir()), give(t.TempDir()), t.TempDir()+"/backup"
	m := startMember(t, "one", data)
	expectCommand(t, "set /config/a 1 --members "+m.addrs["members"], 0, "")
	_, stop := startAgent(t, "--members", m.addrs["members"], "--dir", cache, "--mirror", "/config")
	expectCommand(t, "backup "+backup+" --admin "+m.addrs["admin"], 0, "")
	stop()
	m.stop()
	for _, dir := range []string{data, cache} {
		if n := countFiles(dir, 0); n > 0 {
			t.Errorf("root owns %d files in %s, want none", n, dir)
		}
	}
	expectCommand(t, "restore "+backup+" --name one --data-dir "+give(t.TempDir()), 0,
		"start it as the user 61001")

	// An installation that has always run as root keeps its files.
	data = t.TempDir()
	startMember(t, "one", data).stop()
	startMember(t, "one", give(data)).stop()
	if n := countFiles(data, service); n != 1 {
		t.Errorf("the directory's owner has %d files, want only the directory", n)
	}
}
