package main

import (
	"bufio"
	"context"
	"io"
	"slices"
	"strings"
	"testing"
)

func TestZnodeCommandsReturnExpectedOutputAndExitCodes(t *testing.T) {
	m := startMember(t, "one", t.TempDir())
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	for _, c := range []struct {
		stdin string
		args  string // separated by spaces
		code  int
		want  string // stdout, or a substring of stderr; a final * makes it a prefix of stdout
	}{
		{"", "set /a/b 1", 0, ""},
		{"", "get /a/b", 0, "1"},
		{"two\nlines\n", "set /a/b -", 0, ""},
		{"", "get /a/b", 0, "two\nlines\n"},
		{"", "get /a/b -o json", 0, `{"path":"/a/b","value":"two\nlines\n","version":1,*`},
		{"\xff", "set /a/c - --if-missing -o json", 0, `{"path":"/a/c","version":0,"size":1,*`},
		{"", "get /a/c -o json", 0, `{"path":"/a/c","value_base64":"/w==","version":0,*`},
		{"", "set /a/c 2 --if-version 0", 0, ""},
		{"", "set /a/c 3 --if-version 0", 1, "version does not match"},
		{"", "set /a/c 3 --if-missing", 1, "already exists"},
		{"", "set /a/c 3 --if-missing --if-version 1", 1, "mutually exclusive"},
		{"", "set /a/c 3 --if-version x", 1, `--if-version "x": want an integer`},
		{"", "set /services/a 1", 0, ""},
		{"", "set /services/a 2 --if-version 0", 1, "omit --if-version"},
		{"", "set /a/c -1", 1, "before a value that starts with a dash"},
		{"", "set /a/c -- -1", 0, ""},
		{"", "get /a/c", 0, "-1"},
		{"", "ls /a", 0, "b\nc\n"},
		{"", "ls /a -o json", 0, `{"path":"/a","children":["b","c"]}` + "\n"},
		{"", "ls /a/b", 0, ""},
		{"", "ls /a/b -o json", 0, `{"path":"/a/b","children":[]}` + "\n"},
		{"", "stat /a/b", 0, "path      /a/b\nversion   1, modified *"},
		{"", "stat /a/b -o json", 0, `{"path":"/a/b","version":1,"size":10,"created_zxid":*`},
		{"", "rm /a", 1, "use -r"},
		{"", "rm -r /a", 0, ""},
		{"", "rm / -r", 1, "cannot be deleted"},
		{"", "get /a", 3, "strata: get /a: znode does not exist\n"},
		{"", "stat /a", 3, "znode does not exist"},
		{"", "ls /a", 3, "znode does not exist"},
		{"", "rm /a", 3, "znode does not exist"},
		{"", "get a", 1, "does not begin with a slash"},
		{"", "get", 1, "missing argument"},
		{"", "get /a -o xml", 1, "want text or json"},
		{"", "get /a --members one", 1, "want HOST:PORT"},
	} {
		code, out, errs := runWithStdin(c.stdin, splitCommand(c.args)...)
		if slices.Contains(splitCommand(c.args), "-r") {
			errs = strings.TrimPrefix(errs,
				"target: the cluster of member one, at "+m.addrs["members"]+"\n")
		}
		start, partly := strings.CutSuffix(c.want, "*")
		switch {
		case code != c.code, c.code == 0 && errs != "", c.code != 0 && out != "",
			c.code == 0 && partly && !strings.HasPrefix(out, start),
			c.code == 0 && !partly && out != c.want,
			c.code != 0 && (!strings.Contains(errs, c.want) || strings.Count(errs, "\n") != 1):
			t.Errorf("%s: exit %d\n%s%s\nwant %d %s", c.args, code, out, errs, c.code, c.want)
		}
	}
}

func TestCommandsLeaveNoSession(t *testing.T) {
	m := startMember(t, "one", t.TempDir())
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	for _, args := range []string{"set /a 1", "get /a", "ls /"} {
		if code, _, errs := runWithStdin("", splitCommand(args)...); code != 0 {
			t.Fatalf("%s: %s", args, errs)
		}
	}
	code, out, errs := runWithStdin("", "status", "--admin", m.addrs["admin"])
	if code != 0 || !strings.Contains(out, " 0 sessions") {
		t.Errorf("status = %s%s, want 0 sessions", out, errs)
	}
}

func TestWatchCommandPrintsInitialStateAndChanges(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	mustRun := func(args ...string) {
		t.Helper()
		if code, _, errs := runWithStdin("", args...); code != 0 {
			t.Fatalf("%q: exit %d, %s, want 0", args, code, errs)
		}
	}
	mustRun("set", "/a/b", "1")
	r, w := io.Pipe()
	ctx, stop := context.WithCancel(t.Context())
	exited := make(chan int)
	go func() { exited <- execute(ctx, newRoot(), []string{"watch", "-r", "/a"}, w, t.Output()) }()
	lines := bufio.NewScanner(r)
	expectLines := func(want ...string) {
		t.Helper()
		for _, line := range want {
			if !lines.Scan() || lines.Text() != line {
				t.Errorf("next line = %q, want %q", lines.Text(), line)
			}
		}
	}
	expectLines("present /a", "present /a/b 1", "complete /a")
	for value, shown := range map[string]string{"two words": "two words",
		"two\nlines": `"two\nlines"`, `"quoted"`: `"\"quoted\""`, "\xff": `"\xff"`} {
		mustRun("set", "/a/b", value)
		expectLines("present /a/b " + shown)
	}
	mustRun("rm", "/a/b")
	expectLines("deleted /a/b")
	stop()
	if code := <-exited; code != 0 {
		t.Errorf("watch: exit %d, want 0", code)
	}
}
