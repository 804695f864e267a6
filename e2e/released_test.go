package e2e

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// adminSurface returns one line for each path, metric and JSON field of the admin listener.
func adminSurface(t *testing.T, m *member) (lines []string) {
	t.Helper()
	for _, path := range []string{"/", "/healthz", "/readyz", "/v1/status", "/v1/members",
		"/commands", "/commands/mntr", "/v1/backup", "/metrics"} {
		body, err := m.get(path, http.StatusOK)
		if err != nil {
			t.Error(err)
			continue
		}
		lines = append(lines, "path "+path)
		switch {
		case path == "/metrics":
			for line := range strings.Lines(body) {
				if metric, ok := strings.CutPrefix(line, "# TYPE "); ok {
					lines = append(lines, "metric "+strings.TrimSpace(metric))
				}
			}
		case strings.HasPrefix(path, "/v1/") &&
			path != "/v1/backup", strings.HasPrefix(path, "/commands/"):
			var v any
			if err := json.Unmarshal([]byte(body), &v); err != nil {
				t.Errorf("%s: %v", path, err)
			}
			lines = append(lines, fieldsOf("field "+path+" ", v)...)
		}
	}
	return lines
}

func fieldsOf(prefix string, v any) (lines []string) {
	switch v := v.(type) {
	case map[string]any:
		for key, x := range v {
			lines = append(append(lines, prefix+key), fieldsOf(prefix+key+".", x)...)
		}
	case []any:
		if len(v) > 0 {
			return fieldsOf(prefix, v[0])
		}
	}
	return lines
}

// Every path, metric and field of a release must still exist. The files in testdata/released are
// the sorted output of adminSurface for each release.
func TestReleasedAdminListener(t *testing.T) {
	t.Parallel()
	m := startOne(t)
	connect(t, 4*time.Second, m).makePath(t, "/some")
	now := make(map[string]bool)
	for _, line := range adminSurface(t, m) {
		now[line] = true
	}
	lists, err := filepath.Glob("testdata/released/*.txt")
	if err != nil || len(lists) == 0 {
		t.Fatalf("found no files in testdata/released: %v", err)
	}
	for _, list := range lists {
		b, err := os.ReadFile(list)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(b)) {
			if line = strings.TrimSpace(line); !now[line] {
				t.Errorf("the admin listener lacks the released %s", line)
			}
		}
	}
}
