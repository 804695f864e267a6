package main

import (
	"bytes"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// The error is reported before serve writes any data. The test also covers "strata key".
func TestServeRejectsMissingOrInvalidClusterKey(t *testing.T) {
	var out, errs bytes.Buffer
	if code := run([]string{"key"}, &out, &errs); code != 0 || errs.Len() != 0 ||
		strings.Count(out.String(), "\n") != 1 {
		t.Fatalf("key: exit %d, %q, %q, want 0 and one line", code, out.String(), errs.String())
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "key")
	for name, c := range map[string]struct {
		text string
		mode os.FileMode
		args []string
		want []string
	}{
		"no key": {"", 0o600, []string{"--bind", "0.0.0.0:0"}, []string{"--bind 0.0.0.0:0",
			"strata key", "--key-file", "--insecure-members"}},
		"not a key": {"secret\n", 0o600, []string{"--key-file", path},
			[]string{"--key-file", path, "line 1"}},
		"no file": {"", 0o600, []string{"--key-file", path + ".none"},
			[]string{"--key-file", path + ".none", "strata key"}},
		"open to others": {out.String(), 0o644, []string{"--key-file", path},
			[]string{"--key-file", "chmod 600 " + path}},
	} {
		if c.mode == 0o644 && runtime.GOOS == "windows" {
			continue
		}
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, c.mode); err != nil {
			t.Fatal(err)
		}
		data := filepath.Join(dir, "data")
		var stdout, stderr bytes.Buffer
		args := append([]string{"serve", "--data-dir", data, "--zk-listen", "", "--admin-listen",
			"", "--bind", "127.0.0.1:0"}, c.args...)
		code := run(args, &stdout, &stderr)
		if code != 1 || strings.Count(stderr.String(), "\n") != 1 {
			t.Errorf("%s: exit %d, %q, want 1 and one line", name, code, stderr.String())
		}
		for _, w := range c.want {
			if !strings.Contains(stderr.String(), w) {
				t.Errorf("%s: %q does not name %q", name, stderr.String(), w)
			}
		}
		if _, err := os.Stat(data); !os.IsNotExist(err) {
			t.Errorf("%s: the data directory was written: %v", name, err)
		}
	}
}
