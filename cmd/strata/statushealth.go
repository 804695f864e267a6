package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/strata-coord/strata/admin"
)

// healthLines formats the warnings, the quorum, the disk and the certificates. It omits whatever
// the process does not report.
func healthLines(s *admin.Status) string {
	var b strings.Builder
	for _, text := range s.Warnings {
		fmt.Fprintf(&b, "warning   %s\n", text)
	}
	if q := s.Quorum; q != nil {
		fmt.Fprintf(&b, "quorum    %d of %d voters available, %s\n", q.Available, q.Voters,
			toleranceText(q))
	}
	if d := s.Storage; d != nil {
		free := "free space unknown"
		if d.Reserve > 0 {
			free = bytesText(int64(d.Free)) + " free"
		}
		fmt.Fprintf(&b, "storage   %s; fsync %.2f ms recently, %.2f ms at most\n", free,
			time.Duration(d.RecentMS).Seconds()*1000, time.Duration(d.MaxMS).Seconds()*1000)
	}
	label := "expiry"
	for _, c := range s.Certificates {
		fmt.Fprintf(&b, "%-9s %s  %s certificate\n", label, c.Expires.Local().Format(time.DateTime),
			strings.Replace(c.Use, "_ca", " CA", 1))
		label = ""
	}
	return b.String()
}

func toleranceText(q *admin.Quorum) string {
	switch {
	case q.Available < q.Required():
		return fmt.Sprintf("%d required", q.Required())
	case q.FailureTolerance == 1:
		return "tolerates 1 more failure"
	}
	return fmt.Sprintf("tolerates %d more failures", q.FailureTolerance)
}
