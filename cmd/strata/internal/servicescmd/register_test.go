package servicescmd

import (
	"encoding/pem"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord/discovery"
)

// parseInstanceFlags returns the instance that the flags of strata services register describe.
func parseInstanceFlags(args ...string) (discovery.Instance, error) {
	r := new(settings.InstanceFlags)
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	r.Register(flags)
	if err := flags.Parse(args); err != nil {
		return discovery.Instance{}, err
	}
	i, ca, err := r.Read("127.0.0.1:1", flags)
	if err == nil {
		err = ca.Load(slog.New(slog.DiscardHandler))
	}
	return i, err
}

func parseCheckFlags(args ...string) (discovery.Check, error) {
	i, err := parseInstanceFlags(args...)
	return i.Check, err
}

func TestCheckFlagsSetServerNameAndHeaders(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS.ServerName != "example.com" || r.Host != "example.com" ||
			r.Header.Get("Accept") != "a, b" || r.Header.Get("Authorization") != "Basic x:y" {
			t.Errorf("server name %q, host %q, header %v, want those of the flags",
				r.TLS.ServerName, r.Host, r.Header)
		}
	}))
	defer server.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	write(t, ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE",
		Bytes: server.Certificate().Raw})))
	check, err := parseCheckFlags("--check-https", "/", "--check-ca", ca,
		"--check-server-name", "example.com",
		"--check-header", "Accept: a, b", "--check-header", "authorization:Basic x:y")
	if err != nil {
		t.Fatal(err)
	}
	if err := check.Ask(t.Context(), server.Listener.Addr().String()); err != nil {
		t.Error(err)
	}
}

func TestCheckFlagsRejectInvalidServerNameAndHeaders(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--check-tcp|--check-header=A: b":                "requires --check-http",
		"--check-http=/|--check-header=secret":           "want 'Name: value'",
		"--check-http=/|--check-header=A b: secret":      "want 'Name: value'",
		"--check-http=/|--check-header=A: secret\nB: c":  "want 'Name: value'",
		"--check-http=/|--check-server-name=web":         "requires --check-https",
		"--check-tls|--check-server-name=https://web:80": "want a host name",
	} {
		_, err := parseCheckFlags(strings.Split(args, "|")...)
		if err == nil || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v, want %q", args, err, want)
		}
	}
}

// pg_isready exits with status 1 while the server rejects connections, which must not be a warning.
func TestCheckExampleFailsWhilePostgresRejectsConnections(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("requires sh")
	}
	example := newServicesRegister(new(servicesCommand)).Example
	script := regexp.MustCompile(`--check-command '(pg_isready.*?)'`).FindStringSubmatch(example)[1]
	dir := t.TempDir()
	stub := []byte("#!/bin/sh\nexit $STUB_STATUS\n")
	if err := os.WriteFile(filepath.Join(dir, "pg_isready"), stub, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	check, err := parseCheckFlags("--check-command", script)
	if err != nil {
		t.Fatal(err)
	}
	for status := range 3 {
		t.Setenv("STUB_STATUS", strconv.Itoa(status))
		err := check.Probe(t.Context())
		if (err == nil) != (status == 0) || errors.Is(err, discovery.ErrWarning) {
			t.Errorf("exit status %d: got %v", status, err)
		}
	}
}

func TestGRPCCheckWithAndWithoutTLS(t *testing.T) {
	t.Parallel()
	identity := httptest.NewUnstartedServer(nil)
	identity.StartTLS()
	defer identity.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	write(t, ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE",
		Bytes: identity.Certificate().Raw})))
	for _, secure := range []bool{false, true} {
		var opts []grpc.ServerOption
		flags := []string{"--check-grpc"}
		if secure {
			flags = append(flags, "--check-tls", "--check-ca", ca)
			opts = append(opts, grpc.Creds(credentials.NewServerTLSFromCert(
				&identity.TLS.Certificates[0])))
		}
		server, state := grpc.NewServer(opts...), health.NewServer()
		defer server.Stop()
		grpc_health_v1.RegisterHealthServer(server, state)
		state.SetServingStatus("down", grpc_health_v1.HealthCheckResponse_NOT_SERVING)
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		go server.Serve(l)
		for service, want := range map[string]string{"": "", "down": "NOT_SERVING",
			"none": "unknown"} {
			check, err := parseCheckFlags(append(flags, "--check-service", service)...)
			if err != nil {
				t.Fatal(err)
			}
			err = check.Ask(t.Context(), l.Addr().String())
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("TLS %v: check of %q = %v, want %q", secure, service, err, want)
			}
		}
	}
}
func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestCheckTimeoutDefaultsToInterval(t *testing.T) {
	t.Parallel()
	for flag, want := range map[string]time.Duration{
		"--check-every=3s":    3 * time.Second,
		"--check-every=100ms": time.Second,
		"--check-timeout=2s":  2 * time.Second,
	} {
		if check, err := parseCheckFlags("--check-tcp", flag); err != nil || check.Timeout != want {
			t.Errorf("timeout with %s = %v, %v; want %v", flag, check.Timeout, err, want)
		}
	}
}

func TestWeightFlagRefusesZeroAndDefersToMetaIfUnset(t *testing.T) {
	for _, tc := range []struct {
		args    string
		weight  float64
		refused bool
	}{
		{args: "--weight=0", refused: true},
		{args: "--weight=-0.0", refused: true},
		{args: "--weight=0.5", weight: 0.5},
		{args: "--weight=1 --meta=weight=2", weight: 1},
		{args: "--meta=weight=0", refused: true},
		{args: "--meta=weight=2", weight: 0}, // discovery.Register reads the metadata
	} {
		i, err := parseInstanceFlags(strings.Fields(tc.args)...)
		if (err != nil) != tc.refused || i.Weight != tc.weight {
			t.Errorf("%s: weight = %v, %v, want %v and refused = %t", tc.args, i.Weight, err,
				tc.weight, tc.refused)
		}
	}
}
