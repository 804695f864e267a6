package main

import (
	"strings"
	"testing"
)

func TestServeReportsMissingCertificateFile(t *testing.T) {
	var out, errs strings.Builder
	code := run([]string{
		"serve", "--data-dir", t.TempDir() + "/d", "--zk-listen", "127.0.0.1:0", "--zk-tls-listen",
		"127.0.0.1:0", "--bind", "127.0.0.1:0", "--admin-listen", "",
		"--tls-cert", "no.pem", "--tls-key", "no.key",
	}, &out, &errs)
	if code != 1 || !strings.Contains(errs.String(), "--tls-cert") ||
		!strings.Contains(errs.String(), "no.pem") || strings.Count(errs.String(), "\n") != 1 {
		t.Errorf("serve: exit %d, %s, want 1 and one line with the flag and the file",
			code, errs.String())
	}
}
