package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/internal/testkit/platform"
)

// member is a "strata serve" command that runs in the test process.
type member struct {
	addrs  map[string]string // the addresses in its ready line
	stop   func()
	exited func() error // waits for the command to return
}

// startMember runs "strata serve" until the member is stopped or the test ends.
func startMember(t *testing.T, name, dir string, args ...string) *member {
	t.Helper()
	return startMemberWithLog(t, t.Output(), name, dir, args...)
}

// startMemberWithLog is like startMember, but writes the member's stderr to log.
func startMemberWithLog(t *testing.T, log io.Writer, name, dir string, args ...string) *member {
	t.Helper()
	args = append([]string{"serve", "--name", name, "--data-dir", dir, "--bind", "127.0.0.1:0",
		"--zk-listen", "", "--admin-listen", "127.0.0.1:0", "--log-level", "error"}, args...)
	ctx, cancel := context.WithCancel(context.Background())
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() {
		var err error
		if code := execute(ctx, newRoot(), args, w, log); code != 0 {
			err = fmt.Errorf("exit code %d", code)
		}
		w.CloseWithError(fmt.Errorf("the member exited: %v", err))
		done <- err
	}()
	m := &member{addrs: make(map[string]string),
		exited: sync.OnceValue(func() error { return <-done })}
	stopped := false
	m.stop = func() {
		if !stopped {
			stopped = true
			cancel()
			if err := m.exited(); err != nil {
				t.Errorf("member %s: %v", name, err)
			}
		}
	}
	t.Cleanup(m.stop)
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		if line, ok := strings.CutPrefix(lines.Text(), "ready "); ok {
			for field := range strings.FieldsSeq(line) {
				k, v, _ := strings.Cut(field, "=")
				m.addrs[k] = v
			}
			return m
		}
	}
	t.Fatal(lines.Err())
	return nil
}

// startAgent runs "strata agent" until stop is called, and returns the addresses in its ready line.
func startAgent(t *testing.T, args ...string) (addrs map[string]string, stop func()) {
	t.Helper()
	r, w := io.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	exited := make(chan int, 1)
	args = append([]string{"agent", "--zk-listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0",
		"--log-level", "error"}, args...)
	go func() {
		exited <- execute(ctx, newRoot(), args, w, t.Output())
		w.Close()
	}()
	lines := bufio.NewScanner(r)
	if !lines.Scan() || !strings.HasPrefix(lines.Text(), "ready agent") {
		t.Fatalf("agent printed %q and exited with %d, want a ready line", lines.Text(), <-exited)
	}
	addrs = make(map[string]string)
	for word := range strings.FieldsSeq(lines.Text()) {
		name, value, _ := strings.Cut(word, "=")
		addrs[name] = value
	}
	return addrs, func() {
		cancel()
		if code := <-exited; code != 0 {
			t.Errorf("agent exited with %d, want 0", code)
		}
	}
}

func connectZK(t *testing.T, addr string) *zk.Conn {
	t.Helper()
	c, _, err := zk.Connect([]string{addr}, 30*time.Second, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// runStrata runs a command in this process.
func runStrata(args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	code = run(args, &out, &errs)
	return code, out.String(), errs.String()
}

// runWithStdin runs a command with the given standard input.
func runWithStdin(stdin string, args ...string) (code int, stdout, stderr string) {
	var out, errs strings.Builder
	root := newRoot()
	root.SetIn(strings.NewReader(stdin))
	code = execute(context.Background(), root, args, &out, &errs)
	return code, out.String(), errs.String()
}

// runCombined runs a command, and returns its stdout and stderr together, and its exit code.
func runCombined(args ...string) (string, int) {
	var out strings.Builder
	code := run(args, &out, &out)
	return out.String(), code
}

// splitCommand splits a command line at white space, except within the path of the temporary
// directory, which the user chooses.
func splitCommand(line string) []string {
	const placeholder = "\x00TMPDIR\x00"
	dir := filepath.Clean(cmp.Or(os.Getenv("GOTMPDIR"), os.TempDir())) // the parent of t.TempDir
	args := strings.Fields(strings.ReplaceAll(line, dir, placeholder))
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], placeholder, dir)
	}
	return args
}

// noOpCommand returns a program that succeeds without arguments.
func noOpCommand() string {
	if platform.Windows {
		return "hostname"
	}
	return "true"
}

// expectCommand runs a command line, checks its exit code and a substring of its output, and
// returns the output.
func expectCommand(t *testing.T, line string, wantCode int, want string) string {
	t.Helper()
	args := splitCommand(line)
	for i := range args {
		args[i] = strings.Trim(args[i], "'") // for empty arguments
	}
	code, out, errs := runWithStdin("", args...)
	if code != wantCode || !strings.Contains(out+errs, want) {
		t.Fatalf("strata %s: exit %d\n%s%s\nwant %d, %q", line, code, out, errs, wantCode, want)
	}
	return out + errs
}

// loginArgs writes a login file for user and returns the flag, with a leading space.
func loginArgs(t *testing.T, user string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), user)
	write(t, file, user+":secret\n")
	return " --login " + file
}

// expectFailure checks that a command exits with 1 and prints one line on stderr, which contains
// each of words.
func expectFailure(t *testing.T, words []string, args ...string) {
	t.Helper()
	code, _, stderr := runStrata(args...)
	if code != 1 || strings.Count(stderr, "\n") != 1 {
		t.Errorf("%v: exit %d, stderr %q, want 1 and one line", args, code, stderr)
	}
	for _, w := range words {
		if !strings.Contains(stderr, w) {
			t.Errorf("%v: stderr = %q, want it to contain %q", args, stderr, w)
		}
	}
}

// expectFailureOnLastLine checks that a command exits with 1, and that the last line of stderr is
// an error that contains word.
func expectFailureOnLastLine(t *testing.T, word string, args ...string) {
	t.Helper()
	code, _, stderr := runStrata(args...)
	lines := strings.Split(strings.TrimSpace(stderr), "\n")
	if last := lines[len(lines)-1]; code != 1 || !strings.HasPrefix(last, "strata: ") ||
		!strings.Contains(last, word) {
		t.Errorf("%v: exit code %d, stderr %q, want 1 with %q on the last line",
			args, code, stderr, word)
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// httpStatus sends a request with an optional bearer token, and returns the status and the body.
func httpStatus(t *testing.T, c *http.Client, method, url, token, body string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	r.Header.Set("Strata-Confirm", "delete")
	response, err := c.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(text)
}

func tokenFileOf(dir, addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return filepath.Join(dir, "admin-"+port+".token")
}

// requestServices sends a request below /v1/services to an admin listener, and returns the body.
func requestServices(t *testing.T, method, admin, path string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method,
		"http://"+admin+"/v1/services"+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode/100 != 2 {
		t.Fatalf("%s %s = %s, %s, %v, want 2xx", method, path, resp.Status, text, err)
	}
	return string(text)
}

func peerTokenFileOf(dir, addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return filepath.Join(dir, "admin-peer-"+port+".token")
}
