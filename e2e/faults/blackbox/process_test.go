//go:build foreign

package blackbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/strata-coord/strata/e2e/faults/internal/check"
	"github.com/strata-coord/strata/internal/testkit/process"
)

const requestTimeout = 10 * time.Second

// execution is one run of a server or driver. A nil execution is not running.
type execution struct {
	*process.Process
	stdin   io.Writer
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

func startExecution(cmd *exec.Cmd, logFile string) (*execution, error) {
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	p := &execution{stdin: stdin}
	p.Process, err = process.Start(cmd, process.Options{LogFile: logFile, OnLine: p.deliverResponse})
	if err != nil {
		return nil, err
	}
	return p, nil
}

func (p *execution) deliverResponse(line string) {
	if fields := strings.Fields(line); len(fields) >= 2 {
		if waiter, ok := p.pending.LoadAndDelete(fields[0]); ok {
			waiter.(chan response) <- response{check.Status(fields[1]), fields[2:]}
		}
	}
}

// call sends a request to a driver and waits for the response. It sends the request even if ctx is
// already canceled.
func (p *execution) call(ctx context.Context, timeout time.Duration, request ...string) response {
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
	case <-p.Exited():
		return noResponse(check.Unknown, "process exited")
	case <-time.After(timeout):
		return noResponse(check.Unknown, "request timed out")
	case <-ctx.Done():
		return noResponse(check.Unknown, "request canceled")
	}
}

func (p *execution) running() bool { return p != nil && p.Running() }

func (p *execution) signal(sig syscall.Signal) {
	if p.running() {
		p.Signal(sig)
	}
}

func (p *execution) kill() {
	if p.running() {
		p.Kill()
	}
}
