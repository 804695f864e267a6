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

// session is a driver under way: see package driver. It is not safe for concurrent use.
type session struct{ *child.Process }

// begin starts a driver in a directory, and returns when its programs are connected.
func begin(ctx context.Context, dir string, command ...string) (*session, error) {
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
	return &session{p}, nil
}

// ask has the driver carry out commands, and returns the figures of each, by its first word.
func (s *session) ask(commands ...string) (map[string][]time.Duration, error) {
	for _, c := range commands {
		if _, err := fmt.Fprintln(s.In, c); err != nil {
			return nil, err
		}
	}
	answers := make(map[string][]time.Duration)
	for range commands {
		line, err := s.ReadLine()
		if err != nil {
			return nil, fmt.Errorf("run the driver commands %q: %w", commands, err)
		}
		words := strings.Fields(line)
		if len(words) == 0 {
			return nil, fmt.Errorf("empty driver response to %q", commands)
		}
		figures := []time.Duration{}
		for _, w := range words[1:] {
			n, err := strconv.ParseInt(w, 10, 64)
			if err != nil {
				return nil, fmt.Errorf("parse driver response %q: %w", line, err)
			}
			figures = append(figures, time.Duration(n))
		}
		answers[words[0]] = figures
	}
	return answers, nil
}

// one asks a command that has one figure.
func (s *session) one(command string) (time.Duration, error) {
	answers, err := s.ask(command)
	if err != nil {
		return 0, err
	}
	verb, _, _ := strings.Cut(command, " ")
	if len(answers[verb]) != 1 {
		return 0, fmt.Errorf("unexpected driver response to %q: %v", command, answers)
	}
	return answers[verb][0], nil
}
