package discovery

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/bench/child"
)

// driverProcess is a running driver; package driver defines its protocol. It is not safe for
// concurrent use.
type driverProcess struct{ *child.Process }

// startDriver starts a driver in dir, and waits until its clients are connected.
func startDriver(ctx context.Context, dir string, command ...string) (*driverProcess, error) {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	p, err := child.Start(ctx, cmd)
	if err != nil {
		return nil, err
	}
	line, err := p.ReadLine()
	if err != nil {
		return nil, err
	}
	if line != "ready" {
		p.Kill()
		return nil, fmt.Errorf("%s printed %q at startup, want ready", command[0], line)
	}
	return &driverProcess{p}, nil
}

// request sends commands to the driver, and returns the durations of each response by command name.
func (s *driverProcess) request(commands ...string) (map[string][]time.Duration, error) {
	for _, c := range commands {
		if _, err := fmt.Fprintln(s.In, c); err != nil {
			return nil, err
		}
	}
	responses := make(map[string][]time.Duration)
	for range commands {
		line, err := s.ReadLine()
		if err != nil {
			return nil, fmt.Errorf("run the driver commands %q: %w", commands, err)
		}
		words := strings.Fields(line)
		if len(words) == 0 {
			return nil, fmt.Errorf("empty driver response to %q", commands)
		}
		roundResults := []time.Duration{}
		for _, w := range words[1:] {
			n, err := strconv.ParseInt(w, 10, 64)
			if err != nil {
				return nil, fmt.Errorf("parse driver response %q: %w", line, err)
			}
			roundResults = append(roundResults, time.Duration(n))
		}
		responses[words[0]] = roundResults
	}
	return responses, nil
}

// requestOne sends a command whose response has exactly one duration.
func (s *driverProcess) requestOne(command string) (time.Duration, error) {
	responses, err := s.request(command)
	if err != nil {
		return 0, err
	}
	verb, _, _ := strings.Cut(command, " ")
	if len(responses[verb]) != 1 {
		return 0, fmt.Errorf("unexpected driver response to %q: %v", command, responses)
	}
	return responses[verb][0], nil
}
