package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// session is a driver under way: see package driver. It is not safe for concurrent use.
type session struct {
	cmd   *exec.Cmd
	in    io.WriteCloser
	lines *bufio.Scanner
}

// begin starts a driver in a directory, and returns when its programs are connected.
func begin(ctx context.Context, dir string, command ...string) (*session, error) {
	s := &session{cmd: exec.CommandContext(ctx, command[0], command[1:]...)}
	s.cmd.Dir = dir
	s.cmd.Stderr = os.Stderr
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a Ctrl-C at the terminal is for us
	var err error
	if s.in, err = s.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := s.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := s.cmd.Start(); err != nil {
		return nil, err
	}
	s.lines = bufio.NewScanner(out)
	if !s.lines.Scan() || s.lines.Text() != "ready" {
		s.end()
		return nil, fmt.Errorf("%s failed to start", command[0])
	}
	return s, nil
}

// ask has the driver carry out commands, and returns the figures of each, by its first word.
func (s *session) ask(commands ...string) (map[string][]time.Duration, error) {
	for _, c := range commands {
		if _, err := fmt.Fprintln(s.in, c); err != nil {
			return nil, err
		}
	}
	answers := make(map[string][]time.Duration)
	for range commands {
		if !s.lines.Scan() {
			return nil, errors.Join(fmt.Errorf("the driver exited during %q", commands),
				s.lines.Err())
		}
		words := strings.Fields(s.lines.Text())
		if len(words) == 0 {
			return nil, fmt.Errorf("empty driver response to %q", commands)
		}
		figures := []time.Duration{}
		for _, w := range words[1:] {
			n, err := strconv.ParseInt(w, 10, 64)
			if err != nil {
				return nil, fmt.Errorf("parse driver response %q: %w", s.lines.Text(), err)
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

// end ends the driver at once.
func (s *session) end() {
	_ = s.cmd.Process.Kill() // it fails if the process has ended
	_ = s.cmd.Wait()         // that it was killed is no error
}
