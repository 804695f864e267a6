package cli

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"sync"
	"time"
)

// quietWait is how long a command may wait without naming the cause. It exceeds the five seconds
// after which a member without a quorum fails a request, because that error says more.
const quietWait = 7 * time.Second

// wait prints what a command is waiting for, once it has waited for quietWait without progress.
//
// Commands rarely use it themselves, because the places where any of them can block do: requests
// to the admin API, and reads of their input. The notice is not an error and ends nothing. Only the
// operator knows how long a restore may take, and can set --timeout.
type wait struct {
	stderr io.Writer // if nil, nothing is printed
	what   string

	mu    sync.Mutex
	timer *time.Timer // nil while the wait is paused; guarded by mu
	ended bool        // the wait has ended, or was reported; guarded by mu
}

func beginWait(stderr io.Writer, what string) *wait {
	w := &wait{stderr: stderr, what: what, ended: stderr == nil}
	w.restart()
	return w
}

// BeginWait declares that the command of ctx waits for what, until the caller calls end. A long
// wait prints "waiting for" and what on stderr.
func BeginWait(ctx context.Context, what string) (end func()) {
	return beginWait(commandOf(ctx).stderr, what).end
}

// restart counts the time of the wait from now.
func (w *wait) restart() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopTimer()
	if w.ended {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(quietWait, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.timer == timer {
			w.ended = true
			fmt.Fprintf(w.stderr, "strata: waiting for %s\n", w.what)
		}
	})
	w.timer = timer
}

// pause suspends the wait until restart, while the command waits for something else.
func (w *wait) pause() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopTimer()
}

// end ends the wait. Nothing is printed after it returns.
func (w *wait) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopTimer()
	w.ended = true
}

func (w *wait) stopTimer() {
	if w.timer != nil {
		w.timer.Stop()
		w.timer = nil
	}
}

// read reads from r, and counts only that time as waiting.
func (w *wait) read(r io.Reader, p []byte) (int, error) {
	w.restart()
	defer w.pause()
	return r.Read(p)
}

// ReportInputWaits returns a file that names itself on stderr if a read blocks, as that of a pipe
// or a terminal can.
func ReportInputWaits(stderr io.Writer, name string, f fs.File) fs.File {
	return reportedInput{f, &wait{stderr: stderr, what: "input from " + name}}
}

type reportedInput struct {
	fs.File
	wait *wait
}

func (in reportedInput) Read(p []byte) (int, error) { return in.wait.read(in.File, p) }

// reportingTransport names the server and the request if the server stops accepting the request,
// does not respond, or stops in the middle of its response.
type reportingTransport struct{ http.RoundTripper }

func (t reportingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	stderr := commandOf(r.Context()).stderr
	what := fmt.Sprintf("the server at %s to respond to %s %s", r.URL.Host, r.Method, r.URL.EscapedPath())
	w := beginWait(stderr, what)
	defer w.end()
	if r.Body != nil && r.Body != http.NoBody {
		r = r.Clone(r.Context())
		r.Body = requestBody{r.Body, w}
	}
	response, err := t.RoundTripper.RoundTrip(r)
	if err == nil {
		response.Body = responseBody{response.Body, &wait{stderr: stderr, what: what, ended: stderr == nil}}
	}
	return response, err
}

// requestBody treats each read as progress of the server, and does not blame it for a slow input.
type requestBody struct {
	io.ReadCloser
	wait *wait
}

func (b requestBody) Read(p []byte) (int, error) {
	b.wait.pause()
	defer b.wait.restart()
	return b.ReadCloser.Read(p)
}

type responseBody struct {
	io.ReadCloser
	wait *wait
}

func (b responseBody) Read(p []byte) (int, error) { return b.wait.read(b.ReadCloser, p) }
