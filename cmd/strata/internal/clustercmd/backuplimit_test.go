package clustercmd

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
)

// Release 0.11.0 wrote the backup in testdata, at a member with 740 MB of eventual znodes.
func TestBackupOverEventualLimitIsStoredButFails(t *testing.T) {
	backup, err := os.ReadFile("testdata/overlimit.strata")
	if err != nil {
		t.Fatal(err)
	}
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/backup" {
			_, _ = w.Write(backup) // the command verifies the content
		}
	}))
	defer member.Close()
	run := func(args ...string) []byte {
		t.Helper()
		var stdout bytes.Buffer
		cmd := NewBackup()
		cmd.SilenceUsage = true
		cmd.SetArgs(append(args, "--detailed-exit-code", "--admin", member.URL))
		cmd.SetOut(&stdout)
		cmd.SetErr(io.Discard)
		if err := cmd.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), "700 MiB") {
			t.Errorf("backup %q = %v, want an error that names the limit", args, err)
		}
		return stdout.Bytes()
	}

	if got := run("-"); !bytes.Equal(got, backup) {
		t.Errorf("backup - wrote %d bytes, want the backup's %d", len(got), len(backup))
	}

	dir := t.TempDir()
	run(dir, "--keep=1")
	first, err := os.ReadDir(dir)
	if err != nil || len(first) != 1 {
		t.Fatalf("the directory has %v, %v, want one backup", first, err)
	}
	earlier := regexp.MustCompile(`\d{8}T`).ReplaceAllString(first[0].Name(), "20200101T")
	if err := os.Rename(filepath.Join(dir, first[0].Name()), filepath.Join(dir, earlier)); err != nil {
		t.Fatal(err)
	}

	if got := run(dir, "--keep=1", "--output=json"); !json.Valid(got) {
		t.Errorf("backup --output=json printed %q, want the result", got)
	}
	if kept, err := os.ReadDir(dir); err != nil || len(kept) != 1 || kept[0].Name() == earlier {
		t.Errorf("the directory has %v, %v, want only the new backup", kept, err)
	}
}

func TestDetailedExitCodeMarksBackupThatWasNotStored(t *testing.T) {
	backup, err := os.ReadFile("testdata/overlimit.strata")
	if err != nil {
		t.Fatal(err)
	}
	for name, handler := range map[string]http.HandlerFunc{
		"lost connection": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"no quorum": func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "no quorum", http.StatusServiceUnavailable)
		},
		"broken download": func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(backup[:len(backup)/2]) // the command verifies the content
		},
	} {
		t.Run(name, func(t *testing.T) {
			member := httptest.NewServer(handler)
			defer member.Close()
			run := func(flags ...string) (string, error) {
				var stderr strings.Builder
				cmd := NewBackup()
				cmd.SilenceUsage, cmd.SilenceErrors = true, true
				cmd.SetArgs(append(flags, t.TempDir(), "--keep=1", "--admin", member.URL))
				cmd.SetErr(&stderr)
				err := cmd.ExecuteContext(t.Context())
				return stderr.String(), err
			}

			if _, err := run(); err == nil || errors.As(err, new(cli.ExitCode)) {
				t.Errorf("backup = %v, want an error without an exit code", err)
			}
			stderr, err := run("--detailed-exit-code")
			if !errors.Is(err, cli.ExitCode(75)) {
				t.Errorf("backup --detailed-exit-code = %v, want exit code 75", err)
			}
			if !strings.HasPrefix(stderr, "strata: ") {
				t.Errorf("stderr = %q, want the cause", stderr)
			}
		})
	}
}
