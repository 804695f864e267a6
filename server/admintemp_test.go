//go:build unix

package server

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOnlyAbandonedTokenDirectoriesAreDeleted(t *testing.T) {
	elsewhere, temp := t.TempDir(), t.TempDir()
	t.Setenv("TMPDIR", temp)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	create := func(dir, name string) string {
		must(os.MkdirAll(dir, 0o700))
		write(t, filepath.Join(dir, name), "")
		return filepath.Join(dir, name)
	}
	const token = "admin-8080.token"
	var running, next tokenTempDir
	defer running.remove()
	defer next.remove()
	inUse, err := running.ensure()
	must(err)

	prefix := filepath.Join(temp, tokenTempPrefix)
	abandoned := filepath.Dir(create(prefix+"killed", token))
	must(os.Symlink(elsewhere, prefix+"link"))
	must(os.Mkdir(prefix+"starting", 0o700))
	kept := []string{
		create(inUse, token), create(elsewhere, token), create(prefix+"notes", "notes.txt"),
		create(filepath.Join(temp, "strata-data"), token), prefix + "starting",
	}
	if os.Geteuid() == 0 {
		kept = append(kept, create(prefix+"foreign", token))
		must(os.Chown(prefix+"foreign", 65534, 65534))
	}

	_, err = next.ensure()
	must(err)
	if _, err := os.Stat(abandoned); !os.IsNotExist(err) {
		t.Errorf("Stat(%s) = %v, want it deleted", abandoned, err)
	}
	for _, file := range kept {
		if _, err := os.Stat(file); err != nil {
			t.Errorf("Stat = %v, want the file kept", err)
		}
	}
}

func TestRefusalNamesNoFileIfTokenCannotBeStored(t *testing.T) {
	srv := start(t, openNode(t, memberConfig(t)), Config{AdminListen: "127.0.0.1:0"})
	original := backUpAsCommand(t, adminURL(srv))
	if err := os.Remove(original); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TMPDIR", filepath.Join(os.DevNull, "missing"))

	got := requestLocally(t, adminURL(srv), "GET /v1/backup", "")
	if got.code != http.StatusUnauthorized || !strings.Contains(got.body, "set TMPDIR") {
		t.Errorf("GET /v1/backup = %+v, want 401 with the remedy", got)
	}
	if got.tokenFile != "" || strings.Contains(got.body, original) {
		t.Errorf("GET /v1/backup = %+v, want no token file", got)
	}
}
