package settings

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/clusterconf"
	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/sys/netlisten"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// Read applies the configuration file, validates the settings and returns the routes. The error
// lists all validation errors.
func (s *Member) Read(flags *pflag.FlagSet) ([]coord.Route, error) {
	var errs confparse.Errors
	if s.ConfigFile != "" {
		if err := s.readFile(s.ConfigFile, flags); err != nil {
			errs.Add(err)
			return nil, errs // further errors would only be consequences of this one
		}
		s.followFile(s.ConfigFile, flags, func() fileReader { return new(Member) })
	}
	s.recordGiven(flags)
	s.keepMisreadDir(flags, "data-dir", &s.DataDir, hasMemberData)
	errs.Add(s.adoptExistingData(flags))
	s.keepMisreadName(flags)
	if err := s.checkUnapplied(); err != nil {
		errs.Add(err)
		return nil, errs
	}
	s.applyMigratedDefaults()
	errs.Add(s.completeSecurity(flags))
	if s.zoo != nil {
		s.classifyZooKeys()
		errs.Add(s.checkFindings())
	}
	s.applyListenerDefaults(flags)
	s.fitClientMemory(flags)
	errs.Add(s.complete())
	routes, err := parseRoutes(s.routes)
	errs.Add(err)
	return routes, errs.Err()
}

// checkListenerFiles verifies that the files of the listeners can be loaded. It logs the warnings
// that a start would log.
func (s *Common) checkListenerFiles(log *slog.Logger) error {
	c := s.ServerConfig()
	c.Logger = log
	return WithFlagNames(c.CheckFiles())
}

// warningLogger returns the logger with which --check prints the warnings that a start would log.
func warningLogger(stderr io.Writer) *slog.Logger {
	omitTime := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	return slog.New(slog.NewTextHandler(stderr,
		&slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: omitTime}))
}

// CheckFiles verifies that the files named by the settings can be loaded. Call it after Read.
func (s *Member) CheckFiles() error { return s.loadFiles(slog.New(slog.DiscardHandler)) }

// loadFiles is like CheckFiles, and logs the warnings that a start would log.
func (s *Member) loadFiles(log *slog.Logger) error {
	var errs confparse.Errors
	errs.Add(s.checkListenerFiles(log))
	errs.Add(s.checkServices(log))
	if err := coord.CheckKey(s.Bind, s.keyFile, s.insecureMembers); err != nil {
		errs.Add(ExplainMemberError(err, s))
	}
	_, err := FollowAgentTokens(s.AgentTokens, log)
	errs.Add(err)
	if err := coord.CheckTLS(s.memberTLS); err != nil {
		errs.Add(ExplainMemberError(err, s))
	}
	errs.Add(s.checkJoin(log))
	return errs.Err()
}

// checkJoin verifies that --name and --join suit the data directory. Any other failure is only a
// warning, because the caller may lack the member's permission to read that directory.
func (s *Member) checkJoin(log *slog.Logger) error {
	c := s.NodeConfig(nil)
	c.Logger = log
	err := coord.CheckJoin(c)
	switch {
	case err == nil, errors.Is(err, coord.ErrJoinRequired):
		return err
	case errors.Is(err, coord.ErrOtherName):
		return ExplainMemberError(err, s)
	}
	log.Warn("failed to check whether this member needs --join: repeat the check as the owner of --data-dir", "err", err)
	return nil
}

// checkAgentCA validates an agent's --member-tls-ca, which may be empty.
func checkAgentCA(path string) error {
	if path == "" {
		return nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("--member-tls-ca: %w", err)
	}
	if _, _, err := certs.ParseIntactCA(text); err != nil {
		return fmt.Errorf("--member-tls-ca %s: %w", path, err)
	}
	return nil
}

// printNotes prints the warnings about the configuration file at path.
func (s *Common) printNotes(stderr io.Writer, path string) {
	for _, note := range s.Notes {
		fmt.Fprintf(stderr, "strata: %s: %s\n", path, note)
	}
}

// Check implements "strata serve --check". It prints the effective settings as a configuration
// file, or one line per validation error. It opens no port, and neither locks nor modifies the
// data directory.
func (s *Member) Check(flags *pflag.FlagSet, stdout, stderr io.Writer) error {
	var errs confparse.Errors
	if _, err := s.Read(flags); err != nil {
		errs.Add(err)
	} else {
		errs.Add(s.loadFiles(warningLogger(stderr)))
	}
	if len(errs) > 0 {
		return reportAll(stderr, errs)
	}
	s.printNotes(stderr, s.ConfigFile)
	names := resolver.New(resolver.System)
	defer names.Close()
	if err := netlisten.CheckLoopback(names, s.Bind, s.advertise, s.join); err != nil {
		fmt.Fprintf(stderr, "strata: warning: %v\n", err)
	}
	return s.print(stdout, flags)
}

// reportAll prints one line per validation error, and returns exit code 1.
func reportAll(stderr io.Writer, errs confparse.Errors) error {
	for _, err := range errs {
		cli.PrintError(stderr, err)
	}
	return cli.ExitCode(1)
}

// parseRoutes parses the --route flags. The result is sorted by prefix.
func parseRoutes(specs []string) ([]coord.Route, error) {
	var routes []coord.Route
	for _, spec := range specs {
		r, err := clusterconf.ParseRoute(spec)
		if err != nil {
			return nil, fmt.Errorf("--route %q: %w", spec, err)
		}
		if clusterconf.TierGuarantees[r.Tier] == "" {
			return nil, fmt.Errorf("--route %q: unknown tier %q: want strong, eventual or readonly", spec, r.Tier)
		}
		if slices.ContainsFunc(routes, func(o coord.Route) bool { return o.Prefix == r.Prefix }) {
			return nil, fmt.Errorf("--route %q: duplicate route for %s: specify it only once",
				spec, r.Prefix)
		}
		routes = append(routes, r)
	}
	slices.SortFunc(routes, func(a, b coord.Route) int { return strings.Compare(a.Prefix, b.Prefix) })
	return routes, nil
}
