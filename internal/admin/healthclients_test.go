package admin_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
)

func TestExpiringClientCertificatesCauseWarningsAndMetrics(t *testing.T) {
	status := leaderStatus()
	status.ExpiringCertificates = []admin.ExpiringCertificates{
		{Listener: "zookeeper", Total: 7, First: []admin.ClientCertificate{
			{Subject: "CN=web\n", Address: "10.0.0.1:5", Expires: time.Unix(1000, 0), Connections: 1},
		}},
		{Listener: "agent", Total: 1, First: []admin.ClientCertificate{{
			Subject: "CN=db", CA: "CN=issuer", Address: "10.0.0.2:5", Connections: 3,
			Expires: time.Date(2999, 1, 2, 0, 0, 0, 0, time.UTC),
		}}},
	}
	want := []string{
		`the certificate of ZooKeeper client "CN=web\n" (10.0.0.1:5) expired at 1970-01-01T00:16:40Z: renew it, and reconnect the ZooKeeper client`,
		"more certificates of ZooKeeper clients are expiring: 7 in total; see the log",
		`the CA certificate "CN=issuer" of agent "CN=db" (10.0.0.2:5, one of 3 connections) expires at 2999-01-02T00:00:00Z: renew it, and reconnect the agent if this warning remains`,
	}
	if got := statusOf(t, status).Warnings; !slices.Equal(got, want) {
		t.Errorf("warnings = %q, want %q", got, want)
	}
	_, metrics := get(t, serve(t, admin.Config{Status: func() admin.Status { return status }}), "/metrics")
	for _, series := range []string{
		`strata_client_certificates_expiring{listener="zookeeper"} 7`,
		`strata_client_certificates_expiring{listener="agent"} 1`,
		`strata_client_certificate_expiry_timestamp_seconds{listener="zookeeper"} 1000`,
	} {
		if !strings.Contains(metrics, "\n"+series+"\n") {
			t.Errorf("the metrics lack %s", series)
		}
	}
}

func TestStatusHasNotesForConsole(t *testing.T) {
	status := admin.Status{Members: []coord.Member{{Name: "one", TLS: "required"}}}
	if got := statusOf(t, status).Notes; len(got) != 0 {
		t.Errorf("notes of a healthy member = %q, want none", got)
	}
	status.Members = append(status.Members, coord.Member{Name: "two"})
	status.Migration, status.Writes.Waiting = "reversible", 4
	status.EventualKept = []coord.Kept{{Member: "two", Znodes: 3}}
	got := strings.Join(statusOf(t, status).Notes, "\n")
	for _, want := range []string{
		"migration is reversible", "4 writes are queued", "not enabled on two", "3 ephemeral znodes of two",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("notes = %q, want %q in them", got, want)
		}
	}
}
