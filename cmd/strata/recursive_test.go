package main

import (
	"net"
	"strings"
	"testing"
)

func TestRecursiveCommandsReportWhatTheySkip(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	alice := loginArgs(t, "alice")
	for _, path := range []string{"/app/a/x", "/app/a-b", "/app/one", "/app/two"} {
		expectCommand(t, "set "+path+" 1", 0, "")
	}
	expectCommand(t, "ls -r /app", 0, "/app/a\n/app/a/x\n/app/a-b\n/app/one\n/app/two\n")
	expectCommand(t, "ls -r -o json /app/one", 0, `{"path":"/app/one","descendants":[]}`)
	expectCommand(t, "ls -r /missing", 3, "does not exist")
	expectCommand(t, "acl get -r /", 0, "skipped /zookeeper/quota")
	expectCommand(t, "acl get -r -o json /zookeeper", 0, `"skipped":["/zookeeper/config",`)
	expectCommand(t, "acl set -r / world:anyone:cdrwa", 0, "skipped /zookeeper/config")

	for _, path := range []string{"/app/a", "/app/two"} {
		expectCommand(t, "acl set "+path+" auth::cdrwa"+alice, 0, "")
	}
	expectCommand(t, "ls -r /app", 0, "/app/a\n/app/a-b\n/app/one\n/app/two\nstrata: 2 hidden")
	expectCommand(t, "ls -r /app/a", 1, "--login")
	for _, path := range []string{"/app/a", "/app/two"} {
		expectCommand(t, "acl get -r /app", 0, "skipped "+path+" ")
		expectCommand(t, "acl set -r /app world:anyone:cdrwa", 1, "skipped "+path+" ")
	}
}

func TestShellCompletionSuggestsZnodePaths(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	for _, path := range []string{"/app/db/user", "/app/dns", "/app/d$(id)", "/app/web"} {
		expectCommand(t, "set "+path+" 1", 0, "")
	}
	for line, want := range map[string]string{
		"get /app/d":           "/app/db\n/app/dns\n:",
		"acl get /ap":          "/app\n/app/\n:",
		"config log /app/w":    "/app/web\n:",
		"ls /missing/":         ":",
		"lock /app/w":          "/app/web\n:",
		"lock /app/web /app/w": ":",
		"acl grant /app/w":     ":",
		"acl grant world:anyone:r /app/db /app/w": "/app/web\n:",
	} {
		if got := expectCommand(t, "__complete "+line, 0, ""); !strings.HasPrefix(got, want) {
			t.Errorf("completions of %q = %q, want %q", line, got, want)
		}
	}
}

func TestTimeoutStopsCommand(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	addr := silent.Addr().String()
	for _, line := range []string{"get /a --members ", "services --members ", "members --admin "} {
		expectCommand(t, line+addr+" --timeout 50ms", 1, "timed out after 50ms")
	}
	expectCommand(t, "get /a --timeout -1s", 1, "want a positive duration")
}
