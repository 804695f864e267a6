package main

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"github.com/goccy/go-yaml"
	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/coord"
)

// read takes in the configuration file, and completes the settings. The error has all mistakes.
func (s *settings) read(flags *pflag.FlagSet) ([]route, error) {
	var wrong mistakes
	if s.config != "" {
		var err error
		if s.notes, err = readFile(s.config, flags); err != nil {
			wrong.add(err)
			return nil, wrong // what follows from it would be told as a mistake, too
		}
	}
	if s.config != "" && !flags.Changed("sync") {
		s.syncFile, s.syncAgain = s.config, func() (fileSets, error) {
			var again settings
			flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
			again.register(flags)
			_, err := readFile(s.config, flags)
			return again.sync, err
		}
	}
	s.noteTold(flags)
	wrong.add(s.adoptExistingData(flags))
	wrong.add(s.complete())
	routes, err := parseRoutes(s.routes)
	wrong.add(err)
	return routes, wrong.err()
}

// readFiles reads the files that the settings name, and leaves them.
func (s *settings) readFiles() error {
	var wrong mistakes
	wrong.add(withFlagNames(s.serverConfig().CheckFiles()))
	if err := coord.CheckKey(s.bind, s.keyFile, s.insecureMembers); err != nil {
		wrong.add(explain(err, s))
	}
	_, err := followAgentTokens(s.agentTokens, slog.New(slog.DiscardHandler))
	wrong.add(err)
	if err := coord.CheckTLS(s.memberTLS); err != nil {
		wrong.add(explain(err, s))
	}
	return wrong.err()
}

// check is serve --check: it prints the settings in force as a configuration file, or all mistakes,
// a line for each. It opens no port, and does not open the data directory.
func (s *settings) check(flags *pflag.FlagSet, stdout, stderr io.Writer) error {
	var wrong mistakes
	if _, err := s.read(flags); err != nil {
		wrong.add(err)
	} else {
		wrong.add(s.readFiles())
	}
	if len(wrong) > 0 {
		return reportAll(stderr, wrong)
	}
	for _, note := range s.notes {
		fmt.Fprintf(stderr, "strata: %s: %s\n", s.config, note)
	}
	return s.print(stdout, flags)
}

// print writes the settings as a file. Those that belong to the cluster are comments if nobody has
// set them, as a member that is told none takes the cluster's.
func (s *settings) print(w io.Writer, flags *pflag.FlagSet) error {
	var all, clusters yaml.MapSlice
	comments := make(yaml.CommentMap)
	usual := slices.Equal(s.routes, defaultRoutes)
	flags.VisitAll(func(f *pflag.Flag) {
		if !isKey(f) {
			return
		}
		list := &all
		switch f.Name {
		case "route":
			if !s.toldRoutes && usual {
				list = &clusters
			}
		case "tick", "min-session-timeout", "max-session-timeout":
			if !s.toldTimeouts {
				list = &clusters
			}
		}
		*list = append(*list, yaml.MapItem{Key: f.Name, Value: yamlValueOf(f)})
		if means := s.chosen(f.Name); means != "" {
			comments["$."+f.Name] = []*yaml.Comment{yaml.LineComment(" " + means)}
		}
	})
	text, err := yaml.MarshalWithOptions(all, yaml.IndentSequence(true), yaml.WithComment(comments))
	if err == nil && len(clusters) > 0 {
		var more []byte
		more, err = yaml.MarshalWithOptions(clusters, yaml.IndentSequence(true))
		text = append(text, "# of a new cluster; otherwise the cluster's own count\n"...)
		for line := range bytes.Lines(more) {
			text = append(append(text, "# "...), line...)
		}
	}
	if err != nil {
		return fmt.Errorf("print the settings: %w", err)
	}
	_, err = w.Write(text)
	return err
}

// chosen says what the member takes for a setting that is 0, and so left to it; empty: for none.
func (s *settings) chosen(name string) string {
	switch {
	case name == "max-heartbeat" && s.maxHeartbeat == 0:
		return fmt.Sprintf("%v, ten heartbeats", 10*s.heartbeat)
	case name == "disk-deadline" && s.diskDeadline == 0:
		return fmt.Sprintf("%v, two and a half heartbeats", s.heartbeat*5/2)
	case name == "disk-reserve" && s.diskReserve == 0:
		return "40 to 64 MiB, by the size of the disk"
	case name == "max-connections" && s.listeners.ZK.MaxConnections == 0:
		return "as many as the files that the process may open allow"
	case name == "max-client-connections" && s.listeners.ZK.MaxPerAddress == 0:
		return "no limit"
	}
	return ""
}

// plainValue is a number, a duration, or true or false, which need no quotes.
type plainValue string

func (p plainValue) MarshalYAML() ([]byte, error) { return []byte(p), nil }

// reportAll prints one line per validation error, and returns exit code 1.
func reportAll(stderr io.Writer, errs mistakes) error {
	for _, err := range errs {
		complain(stderr, err)
	}
	return exitCode(1)
}

// yamlValueOf returns the value of f as it appears in a configuration file.
func yamlValueOf(f *pflag.Flag) any {
	if structured, ok := f.Value.(yamlValue); ok {
		return structured.yaml()
	}
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return append([]string{}, list.GetSlice()...)
	}
	if kind := f.Value.Type(); kind != "string" && kind != "text" {
		return plainValue(f.Value.String())
	}
	return f.Value.String()
}
