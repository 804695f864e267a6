package coord

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
)

func TestFailedFirstStartCreatesNoDirectory(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	one := openNode(t, Config{
		Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0", Join: []string{"127.0.0.1:0"},
	})
	for desc, cfg := range map[string]Config{
		"taken port": {Name: "two", Bind: l.Addr().String()},
		"taken name": {Name: "one", Bind: "127.0.0.1:0", Join: []string{one.Addr().String()}},
		"bad route": {Name: "two", Bind: "127.0.0.1:0",
			Routes: []Route{{Prefix: "/", Tier: "weak"}}},
	} {
		cfg.Dir = filepath.Join(t.TempDir(), "data")
		n, err := Open(t.Context(), cfg)
		if err == nil {
			t.Errorf("%s: Open succeeded, want an error", desc)
			n.Close()
		}
		if _, err := os.Stat(cfg.Dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: Stat of the data directory = %v, want ErrNotExist", desc, err)
		}
	}
}
