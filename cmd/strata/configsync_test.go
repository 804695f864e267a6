package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/platform"
)

func TestConfigSyncCommandWritesFiles(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	file := filepath.Join(t.TempDir(), "app.conf")
	if code, _, errs := runWithStdin("", "set", "/config/app", "limit: 5\n"); code != 0 {
		t.Fatal(errs)
	}
	login := filepath.Join(t.TempDir(), "login")
	write(t, login, "shop:a good password\n")
	write(t, login+".open", "shop:a good password\n")
	if err := os.Chmod(login+".open", 0o644); err != nil {
		t.Fatal(err)
	}
	secret := file + ".secret"
	from := "sync /config/app=" + file
	for _, c := range []struct {
		args string // the arguments after "strata config"
		code int
		want string // a substring of the output
	}{
		{from + " --dry-run", 0, "+limit: 5\n"},
		{from + " --once --mode 0640", 0, "changed " + file + "\n"},
		{from + " --once", 0, ""},
		{"sync /config/none=" + file + " --once", 3, "does not exist"},
		{"sync /config/app", 1, "want PATH=FILE"},
		{"sync /config/app=" + file + "/x --once", 1, "app.conf/x: not a directory"},
		{from + " --once --mode rw", 1, "octal"},
		{from + " --once --hook-timeout 0", 1, "want a positive duration"},
		{from + " --once --hook-timeout 2d", 1, "at most 24h"},
		{from + ".slow --once --hook-timeout 1ns --check true", 1, "timed out after 1ns"},
		{from + " --once --signal HUP", 1, "must be used together"},
		{"set /config/secret 7 --login " + login, 0, ""},
		{"get /config/secret", 1, "permission denied: use --login"},
		{"log /config/secret", 1, "permission denied: use --login"},
		{"get /config/secret --login " + login, 0, "7"},
		{"sync /config/secret=" + secret + " --once", 1, "permission denied"},
		{"sync /config/secret=" + secret + " --once --login " + login, 0, "changed " + secret},
		{"sync /config/secret=" + secret + " --once --login " + login + ".open", 1, "chmod 600"},
		{"sync", 1, "missing argument"},
		{"snyc", 1, "snyc"},
	} {
		code, out, errs := runWithStdin("", append([]string{"config"}, splitCommand(c.args)...)...)
		if code != c.code || !strings.Contains(out+errs, c.want) || c.want == "" && out+errs != "" {
			t.Errorf("%s: exit %d\n%s%s\nwant %d, %q", c.args, code, out, errs, c.code, c.want)
		}
	}
	if code, _, errs := runWithStdin("", "get", "/config/secret"); code != 1 ||
		!strings.Contains(errs, "--login") {
		t.Errorf("get without --login: exit %d, %s, want 1 and advice to use --login", code, errs)
	}
	info, err := os.Stat(file)
	text, err2 := os.ReadFile(file)
	if err != nil || err2 != nil || string(text) != "limit: 5\n" || info.Mode() != 0o640 {
		t.Errorf("synced file = %q, %v (errors %v, %v), want the value with mode 0640",
			text, info, err, err2)
	}
}
