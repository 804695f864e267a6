package admin

import (
	"slices"
	"time"
)

// needsOperator ends the texts that replace the details that only operators may see.
const needsOperator = `the details need an operator's credential: sign in, or run "strata status" as the server's user`

// redact removes from s what may name a path that an ACL hides: the directories of refused writes,
// failing registrations, and the sources and problems of synced files. It does not modify the
// slices of s, which other requests share.
func (s *Status) redact(now time.Time) {
	var summaries []string
	if len(s.Refusals) > 0 {
		summaries = append(summaries,
			"clients send writes that an eventual route does not support; "+needsOperator)
	}
	if len(s.FailingRegistrations) > 0 {
		s.FailingRegistrationsHidden = len(s.FailingRegistrations)
		summaries = append(summaries, "instances in the services setting are failing; "+needsOperator)
	}
	if len(summaries) > 0 {
		s.Refusals, s.FailingRegistrations = nil, nil
		s.Warnings = append(s.warnings(now), summaries...)
	}

	s.Files = slices.Clone(s.Files)
	for i := range s.Files {
		f := &s.Files[i]
		f.From = ""
		if f.Problem != "" {
			f.Problem = needsOperator
		}
	}
}
