//go:build foreign

package blackbox

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/strata-coord/strata/e2e/faults/internal/check"
)

const requestTimeout = 10 * time.Second

// process is one execution of a server or driver.
type process struct {
	cmd     *exec.Cmd
	stdin   io.Writer
	exited  chan struct{}
	lastID  atomic.Int64
	pending sync.Map // request ID to chan response
}

type response struct {
	status check.Status
	fields []string
}

func noResponse(status check.Status, cause string) response {
	return response{status, []string{cause}}
}

func (r response) ok() bool { return r.status == check.OK }

func (r response) err() error {
	if r.ok() {
		return nil
	}
	return errors.New(strings.Join(r.fields, " "))
}

func startProcess(cmd *exec.Cmd, logFile string) (*process, error) {
	log, err := os.OpenFile(logFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	fmt.Fprintln(log, time.Now().Format(time.StampMilli), "starting", cmd)
	cmd.Stderr = log
	p := &process{cmd: cmd, exited: make(chan struct{})}
	if p.stdin, err = cmd.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		defer close(p.exited)
		p.readResponses(stdout)
		cmd.Wait()
	}()
	return p, nil
}

func (p *process) readResponses(stdout io.Reader) {
	lines := bufio.NewScanner(stdout)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		if fields := strings.Fields(lines.Text()); len(fields) >= 2 {
			if waiter, ok := p.pending.LoadAndDelete(fields[0]); ok {
				waiter.(chan response) <- response{check.Status(fields[1]), fields[2:]}
			}
		}
	}
}

// call sends a request to a driver and waits for the response. It sends the request even if ctx is
// already canceled.
func (p *process) call(ctx context.Context, timeout time.Duration, request ...string) response {
	if !p.running() {
		return noResponse(check.Failed, "process is not running")
	}
	id, waiter := fmt.Sprint(p.lastID.Add(1)), make(chan response, 1)
	p.pending.Store(id, waiter)
	defer p.pending.Delete(id)
	if _, err := fmt.Fprintln(p.stdin, id, strings.Join(request, " ")); err != nil {
		return noResponse(check.Unknown, err.Error())
	}
	select {
	case r := <-waiter:
		return r
	case <-p.exited:
		return noResponse(check.Unknown, "process exited")
	case <-time.After(timeout):
		return noResponse(check.Unknown, "request timed out")
	case <-ctx.Done():
		return noResponse(check.Unknown, "request canceled")
	}
}

func (p *process) running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

func (p *process) signal(sig syscall.Signal) {
	if p.running() {
		p.cmd.Process.Signal(sig)
	}
}

func (p *process) kill() {
	if p.running() {
		p.signal(syscall.SIGKILL)
		<-p.exited
	}
}
