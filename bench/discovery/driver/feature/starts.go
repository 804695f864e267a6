package feature

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// DataDir is the subdirectory of Spec.Dir in which a lone member stores its data.
const DataDir = "data"

const probePath = strong + "/probe"

// startHelper starts a process whose CPU time counts. stop terminates it, and waits for its exit.
func (t *trial) startHelper(cmd *exec.Cmd) (stop func() error, err error) {
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	t.helper = cmd.Process.Pid
	return func() error {
		t.helper = 0
		err := cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait() // Consul exits with status 1 after SIGTERM
		return err
	}, nil
}

// restarts is an operation that calls start, and writes a value. It stops the previous member
// first, and deletes its data unless keep is set.
func (t *trial) restarts(keep bool, start func() (c *Client, stop func() error, err error)) operation {
	var c *Client
	var stop func() error
	stopMember := func() (err error) {
		if stop != nil {
			err, stop = stop(), nil
		}
		return err
	}
	t.cleanups = append(t.cleanups, stopMember)

	var value string
	return operation{
		before: func() error {
			if err := stopMember(); err != nil || keep {
				return err
			}
			return os.RemoveAll(filepath.Join(t.Dir, DataDir))
		},
		do: func() (err error) {
			if c, stop, err = start(); err != nil {
				return err
			}
			value = t.newValue(valueSize)
			return t.until(func() error { return c.Put(probePath, value) })
		},
		check: func() error { return t.until(func() error { return expectValue(c, probePath, value) }) },
	}
}

func startEmbedded(t *trial) (operation, error) {
	return t.restarts(false, func() (*Client, func() error, error) {
		c, err := t.open(t.ctx, Embedded, t.Spec)
		return c, c.close, err
	}), nil
}

// serve starts a lone member's process, and returns an HTTP client for it.
func (t *trial) serve() (*Client, func() error, error) {
	c, err := t.open(t.ctx, HTTP, t.Spec)
	if err != nil {
		return nil, nil, err
	}
	stop, err := t.startHelper(exec.CommandContext(t.ctx, t.Serve[0], t.Serve[1:]...))
	return c, stop, err
}

func startServer(t *trial) (operation, error) { return t.restarts(false, t.serve), nil }

func restartServer(t *trial) (operation, error) {
	op := t.restarts(true, t.serve)
	if err := op.do(); err != nil {
		return op, err
	}
	checkProbe := op.check
	op.check = func() error {
		return cmp.Or(checkProbe(), t.unmeasured(func(c *Client) error {
			values, err := c.List(t.dir(strong))
			return expectListing(values, t.Size, err)
		}))
	}
	return op, t.load(t.store(keys(t.dir(strong), t.Size), stored))
}
