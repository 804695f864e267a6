package settings

import (
	"fmt"
	"strings"

	"github.com/strata-coord/strata/internal/auth/identity"
)

// Severity determines how a Finding affects a migration.
type Severity int

const (
	Caveat   Severity = iota // a warning
	Blocking                 // prevents a cutover, unless the operator accepts the key
	Fatal                    // prevents a cutover
)

// Finding is a way in which a member differs from a ZooKeeper server with the same zoo.cfg. It
// never prevents "strata serve" from starting.
type Finding struct {
	Key      string
	Reason   string // includes the remedy, if there is one, but never a secret
	Severity Severity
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
		s.Findings = append(s.Findings, Finding{"ssl.clientAuth",
			"ZooKeeper requires client certificates by default, but Strata has no trust store and would admit clients without one: set --tls-ca or, if ZooKeeper does not require them, --tls-client-auth none",
			Blocking})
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
	switch {
	case rule == nil:
		return Finding{key, "Strata does not know this key, and ignores it", Blocking}
	case prefixed && rule.guards && s.zoo.used[key]:
		return Finding{key, `ZooKeeper ignores a key with the prefix "zookeeper.", but Strata applies this one: remove the key or its prefix`, Blocking}
	case prefixed:
		return Finding{}
	case rule.problem != nil:
		reason := rule.problem(s, value)
		if reason == "" {
			return Finding{}
		} else if rule.fatal {
			return Finding{key, reason, Fatal}
		}
		return Finding{key, reason, Blocking}
	case strings.EqualFold(value, "false"):
		return Finding{}
	}
	return Finding{key, rule.caveat, Caveat}
}
