// Package member runs one member in a separate process, so that a scenario can measure the
// resources that agents cost it.
package member

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/strata-coord/strata/bench/child"
)

// Command is the internal subcommand of the benchmark that calls Serve.
const Command = "member"

// Member is a member in another process.
type Member struct {
	Addr string // the address to which agents connect

	process *child.Process
	dir     string
}

// Start starts a member and waits until it serves agents. Canceling ctx kills the member.
func Start(ctx context.Context) (*Member, error) {
	dir, err := os.MkdirTemp("", "strata-bench-")
	if err != nil {
		return nil, err
	}
	m := &Member{dir: dir}
	if m.process, err = child.StartSelf(ctx, Command, filepath.Join(dir, "member")); err == nil {
		m.Addr, err = m.process.ReadLine()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start a member: %w", err), os.RemoveAll(dir))
	}
	return m, nil
}

// PID returns the member's process ID.
func (m *Member) PID() int { return m.process.PID() }

// Sent returns the number of bytes that the member's open connections have sent.
func (m *Member) Sent() (uint64, error) {
	line, err := m.process.Request("")
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(line, 10, 64)
}

// Close stops the member and removes its data.
func (m *Member) Close() error { return errors.Join(m.process.Close(), os.RemoveAll(m.dir)) }
