package main

import (
	"fmt"
	"io"
	"net"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/internal/testkit/polltest"
)

func fourLetterWord(t *testing.T, addr, word string) string {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	io.WriteString(c, word)
	out, _ := io.ReadAll(c)
	return string(out)
}

func TestAgentWatchesProtectedZnodes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if code, _, stderr := runStrata("ca", "--dir", dir, "--member", "one", "--agent",
		"web"); code != 0 {
		t.Fatal(stderr)
	}
	m := startMember(t, "one", t.TempDir(), "--member-tls-cert", filepath.Join(dir, "one/cert.pem"),
		"--key-file", filepath.Join(dir, "one/strata.key"), "--zk-listen", "127.0.0.1:0")
	addrs, stop := startAgent(t, "--members", m.addrs["members"], "--mirror", "/config",
		"--member-tls-cert", filepath.Join(dir, "web/cert.pem"))
	t.Cleanup(stop)
	writer, client := connectZK(t, m.addrs["clients"]), connectZK(t, addrs["clients"])
	if _, err := writer.Create("/config", nil, 0, zk.WorldACL(zk.PermAll)); err != nil {
		t.Fatal(err)
	}
	if err := client.AddAuth("digest", []byte("shop:secret")); err != nil {
		t.Fatal(err)
	}
	_, _, events, err := client.ExistsW("/config/password")
	if err != nil {
		t.Fatal(err)
	}
	acl := zk.DigestACL(zk.PermAll, "shop", "secret")
	if _, err := writer.Create("/config/password", nil, 0, acl); err != nil {
		t.Fatal(err)
	}
	select {
	case ev := <-events:
		if ev.Type != zk.EventNodeCreated {
			t.Errorf("got %v, want NodeCreated", ev)
		}
	case <-time.After(20 * time.Second):
		t.Error("no event for the protected znode")
	}

	// A credential also applies to the watches that were armed before it was added.
	for i := range 5 {
		user := fmt.Sprint("user", i)
		if _, _, events, err = client.ExistsW("/config/" + user); err != nil {
			t.Fatal(err)
		}
		if err := client.AddAuth("digest", []byte(user+":secret")); err != nil {
			t.Fatal(err)
		}
		acl := zk.DigestACL(zk.PermAll, user, "secret")
		if _, err := writer.Create("/config/"+user, nil, 0, acl); err != nil {
			t.Fatal(err)
		}
		select {
		case ev := <-events:
			if ev.Type != zk.EventNodeCreated {
				t.Fatalf("got %v, want NodeCreated", ev)
			}
		case <-time.After(20 * time.Second):
			t.Fatalf("no event for %s, who authenticated after arming the watch", user)
		}
	}
}

func TestAgentFourLetterWordsReportWatchesAndEphemerals(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", t.TempDir(), "--zk-listen", "127.0.0.1:0")
	addrs, stop := startAgent(t, "--members", m.addrs["members"], "--four-letter-words", "*")
	t.Cleanup(stop)
	client := connectZK(t, addrs["clients"])
	if _, err := client.Create("/lock", nil, zk.FlagEphemeral,
		zk.WorldACL(zk.PermAll)); err != nil {
		t.Fatal(err)
	}
	if _, _, _, err := client.GetW("/lock"); err != nil {
		t.Fatal(err)
	}
	id := fmt.Sprintf("0x%x", client.SessionID())
	count := regexp.MustCompile(`Node count: \d+\n`)
	polltest.UntilNoError(t, "four-letter words", 50*time.Millisecond, 20*time.Second, func() error {
		for word, want := range map[string]string{
			"wchc": id + "\n\t/lock\n",
			"wchp": "/lock\n\t" + id + "\n",
			"dump": id + ":\n\t/lock\n",
			"mntr": "zk_watch_count\t1\n",
			"srvr": count.FindString(fourLetterWord(t, m.addrs["clients"], "srvr")),
		} {
			if got := fourLetterWord(t, addrs["clients"], word); !strings.Contains(got, want) {
				return fmt.Errorf("%s does not contain %q:\n%s", word, want, got)
			}
		}
		return nil
	})
}
