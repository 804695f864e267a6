package settings

import (
	"strings"
	"testing"
)

func TestAuditWritesIsReadFromEverySource(t *testing.T) {
	const zoo = "clientPort=2181\n"
	for _, c := range []struct {
		file, flags string
		want, warns bool
	}{
		{},
		{flags: "--audit-writes", want: true},
		{file: "audit-writes: true", want: true},
		{file: zoo + "audit.enable=true", want: true},
		{file: zoo + "audit.enable: TRUE", want: true},
		{file: zoo + "zookeeper.audit.enable=true", want: true},
		{file: zoo + "audit.enable=false"},
		{file: zoo + "audit.enable=yes", warns: true}, // ZooKeeper reads this as false
		{file: zoo + "audit.enable=true", flags: "--audit-writes=false"},
	} {
		s, routes, err := parse(t, c.file, strings.Fields(c.flags)...)
		if err != nil {
			t.Errorf("%+v: %v", c, err)
			continue
		}
		if got := s.NodeConfig(routes).AuditWrites; got != c.want {
			t.Errorf("%+v: AuditWrites = %v", c, got)
		}
		if len(s.Findings) > 0 || strings.Contains(strings.Join(s.Notes, " "), "audit") != c.warns {
			t.Errorf("%+v: findings = %v, notes = %q, want no finding, and a note only with warns",
				c, s.Findings, s.Notes)
		}
	}
}

func TestLogLevelDoesNotHideAuditRecords(t *testing.T) {
	for level, want := range map[string]int{"debug": 5, "info": 3, "warn": 2, "error": 1} {
		for _, format := range []string{"text", "json"} {
			s, _, err := parse(t, "", "--log-level", level, "--log-format", format)
			if err != nil {
				t.Fatal(err)
			}
			var out strings.Builder
			log := s.Logger(&out).With("member", "one").WithGroup("g")
			log.Debug("detail")
			log.Debug("audit: renewal")
			log.Info("progress")
			log.Warn("fault")
			log.Info("audit: write")
			if got := out.String(); strings.Count(got, "\n") != want ||
				!strings.Contains(got, "audit: write") {
				t.Errorf("%s log at level %s = %s, want %d lines with the audit record", format, level,
					got, want)
			}
		}
	}
}
