package settings

import (
	"fmt"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// Severity determines how a Finding affects a migration.
type Severity int

const (
	Caveat   Severity = iota // a warning
	Blocking                 // prevents a cutover, unless the operator accepts the key
	Fatal                    // prevents a cutover
)

// Finding is a way in which a member differs from a ZooKeeper server with the same zoo.cfg.
type Finding struct {
	Key      string
	Reason   string // includes the remedy, if there is one, but never a secret
	Severity Severity
	// weakens is set if the member would have weaker authentication, authorization or encryption
	// than ZooKeeper. Only such a finding prevents "strata serve" from starting.
	weakens bool
}

// checkFindings returns an error for each finding that weakens security, unless the operator has
// accepted it. A migration reports its findings itself, before the cutover.
func (s *Member) checkFindings() error {
	var errs confparse.Errors
	for _, f := range s.Findings {
		errs.AddIf(f.weakens && !s.Migrating && !slices.Contains(s.Accepted, f.Key),
			"%s: %q: %s; to start regardless, pass --accept %[2]q", s.ConfigFile, f.Key, f.Reason)
	}
	return errs.Err()
}

// classifyZooKeys sets Findings, and adds the harmless and the blocking keys to Notes. It must run
// after the credentials are known, and before the default of --tls-client-auth is filled in.
func (s *Member) classifyZooKeys() {
	var harmless []string
	for _, key := range s.zoo.p.Keys() {
		f := s.classify(key)
		if f.Reason != "" {
			s.Findings = append(s.Findings, f)
		}
		if f.Severity == Caveat && !s.zoo.used[key] {
			harmless = append(harmless, key)
		}
	}
	zk := &s.listeners.ZK
	if hasTLS(s.zoo) && zk.ClientAuth == "" && zk.CAFile == "" {
		s.Findings = append(s.Findings, Finding{
			Key: "ssl.clientAuth", Severity: Blocking, weakens: true,
			Reason: "ZooKeeper requires client certificates by default, but Strata has no trust store and would admit clients without one: set --tls-ca or, if ZooKeeper does not require them, --tls-client-auth none",
		})
	}
	if len(harmless) > 0 {
		s.Notes = append(s.Notes,
			"ignoring zoo.cfg keys that Strata does not need: "+strings.Join(harmless, " "))
	}
	s.Notes = append(s.Notes, s.zoo.ineffectiveValues()...)
	algorithm, err := identity.ParseAlgorithm(zk.DigestAlgorithm)
	if size := identity.HashSize(zk.SuperDigest); err == nil && size != 0 && size != algorithm.Size() {
		s.Notes = append(s.Notes, fmt.Sprintf(
			"the super digest is not a %v hash, so no password matches it: replace it, or set --digest-algorithm",
			algorithm))
	}
	for _, f := range s.Findings {
		if f.Severity != Caveat {
			s.Notes = append(s.Notes, fmt.Sprintf("%q: %s", f.Key, f.Reason))
		}
	}
}

// classify returns the finding for a key. Its Reason is empty if there is nothing to report.
func (s *Member) classify(key string) Finding {
	bare, prefixed := strings.CutPrefix(key, zooPrefix)
	rule, value := ruleFor(bare), s.zoo.peek(key)
	var problem string
	if rule != nil && rule.problem != nil {
		problem = rule.problem(s, value)
	}

	f := Finding{Key: key, Severity: Blocking}
	switch {
	case rule == nil:
		f.Reason = "Strata does not know this key, and ignores it"
	case prefixed && rule.guards && s.zoo.used[key]:
		f.Reason = `ZooKeeper ignores a key with the prefix "zookeeper.", but Strata applies this one: remove the key or its prefix`
		admitsNone := slices.Contains([]string{"", "false", "need"}, strings.ToLower(value))
		f.weakens = !admitsNone && !s.zoo.flags.Changed(rule.flag)
	case prefixed:
	case problem != "":
		f.Reason = problem
		f.weakens = rule.weakens != nil && rule.weakens(s, value)
		if rule.fatal {
			f.Severity = Fatal
		}
	case !strings.EqualFold(value, "false"):
		f.Reason, f.Severity = rule.caveat, Caveat
	}
	if f.Reason == "" {
		return Finding{}
	}
	return f
}
