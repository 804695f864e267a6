package clustercmd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/ensemble"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/sys/fileowner"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// caRequest holds the flags of "strata ca".
type caRequest struct {
	dir     string
	members []string
	agents  []string
	revoke  []string
	keyFile string
	years   int
	renew   bool

	key []byte // the content of keyFile
}

func NewCA() *cobra.Command {
	r := &caRequest{dir: "strata-ca", years: 5}
	cmd := &cobra.Command{
		Use:   "ca --member NAME=HOST,... --agent NAME",
		Short: "Issue certificates for members and agents",
		Long: `Create a CA and certificates, with which members and agents authenticate each other and encrypt
their traffic. Run it again to add certificates; existing ones are kept.

Each certificate gets its own directory, with its private key, the CA certificate and, for members,
the cluster key. Copy that directory to its host; the private key may then be deleted here. Keep the
directory "ca" secret: its key can issue member certificates.

A new CA comes with a new cluster key. To replace the CA of a running cluster, or to move it to TLS,
use another --dir and pass the cluster's current key with --key-file.

Certificates expire after --years, and a self-signed CA is extended if it would expire first. An
intermediate CA is never changed, and certificates expire with it at the latest. Members and agents
log a warning 30 days before expiry. --renew extends all certificates, and keeps their keys, their
chains and any other CA in ca.pem: copy cert.pem and ca.pem again, in any order. Running processes
reload them.

--revoke revokes every certificate that has been issued for a name so far. It adds the revocation to
the ca.pem of each member's and agent's directory below --dir. Copy the updated ca.pem from those
directories to every member, and to every relay (an agent that serves other agents). Within seconds,
they close the connections that use a revoked certificate.`,
		Example: `  strata ca --member one=10.0.0.1 --member two=10.0.0.2 --member three=10.0.0.3 --agent web
  strata ca --member four=10.0.0.4,four.example.org
  strata ca --renew
  strata ca --revoke web`,
		Args: cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			holders, err := r.holders()
			if err != nil {
				return err
			}
			if len(holders) == 0 && !r.renew && len(r.revoke) == 0 {
				return fmt.Errorf("no certificates requested: specify members or agents, such as --member one=10.0.0.1: see %q", cmd.CommandPath()+" --help")
			}
			// Print which certificates were issued, renewed or revoked, even if a later step fails.
			var done strings.Builder
			err = fileowner.Adopt(r.dir, func() error { return r.execute(&done, holders) })
			_, failed := io.WriteString(cmd.OutOrStdout(), done.String())
			return errors.Join(err, cli.WrapWriteError(failed))
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.StringArrayVar(&r.members, "member", nil, "issue a member certificate for `NAME=HOST,...`, listing the host names and IP addresses that ZooKeeper clients and operators connect to; repeatable")
	f.StringArrayVar(&r.agents, "agent", nil,
		"issue an agent certificate for `NAME`, whose ACL identity is x509:CN=NAME; use NAME=HOST,... if clients connect to the agent over TLS; repeatable")
	f.StringVar(&r.dir, "dir", r.dir, "`DIR` for the CA and the certificates; created if missing")
	f.StringVar(&r.keyFile, "key-file", "",
		"`FILE` containing the key of an existing cluster (default: generate a key)")
	f.IntVar(&r.years, "years", r.years, "issue certificates that are valid for `N` years")
	f.BoolVar(&r.renew, "renew", false, "extend the validity of all certificates in --dir")
	f.StringArrayVar(&r.revoke, "revoke", nil, "revoke all certificates of `NAME`, repeatable")
	return cmd
}

// holders validates the request and returns the subjects of the requested certificates.
func (r *caRequest) holders() (holders []certs.Holder, err error) {
	var errs confparse.Errors
	errs.AddIf(r.years < 1 || r.years > 100, "--years %d: want 1 to 100", r.years)
	if r.keyFile != "" {
		err := r.readKey()
		errs.AddIf(err != nil, "--key-file: %w", err)
	}

	named := make(map[string]bool)
	add := func(flag, value string, member bool) {
		name, hosts, given := strings.Cut(value, "=")
		h := certs.Holder{Name: name, Member: member}
		if err := certs.CheckName(name); err != nil {
			errs.AddIf(true, "%s %w", flag, err)
		}
		errs.AddIf(named[name], "%s %s: the name is given twice", flag, name)
		named[name] = true
		if given {
			h.Hosts = strings.Split(hosts, ",")
		}
		for i, host := range h.Hosts {
			host = strings.TrimSpace(host)
			ip := net.ParseIP(host)
			errs.AddIf(ip == nil && (!ensemble.IsHost(host) || strings.ContainsAny(host, ":/")),
				"%s %s: invalid host %q: want host names or IP addresses without ports",
				flag, value,
				host)
			if ip != nil {
				host = ip.String()
			}
			h.Hosts[i] = host
		}
		holders = append(holders, h)
	}

	for _, m := range r.members {
		add("--member", m, true)
	}
	for _, a := range r.agents {
		add("--agent", a, false)
	}
	return holders, errs.Err()
}

// readKey reads and validates --key-file.
func (r *caRequest) readKey() (err error) {
	if r.key, err = cli.ReadSecret(r.keyFile); err != nil {
		return err
	}
	if _, err := peernet.ParseKeys(r.key); err != nil {
		return fmt.Errorf("%w: %s: %w", coord.ErrKeyFile, r.keyFile, err)
	}
	return nil
}

func expirySuffix(t time.Time) string { return ", valid until " + t.Format(time.DateOnly) + "\n" }

// execute revokes, renews and issues certificates, and writes a report with next steps to w.
func (r *caRequest) execute(w *strings.Builder, holders []certs.Holder) error {
	folder, err := r.open(w)
	if err != nil {
		return err
	}

	for _, name := range r.revoke {
		c, err := folder.Revoke(name)
		if err != nil {
			return fmt.Errorf("--revoke %s: %w", name, err)
		}
		fmt.Fprintf(w, "revoked %s: %v\n", filepath.Join(r.dir, name), certs.HolderOf(c))
	}
	if len(r.revoke) > 0 {
		fmt.Fprintln(w, "\nCopy ca.pem to every member and relay. Each accepts the revoked certificate until it has the new file. No restart is needed.")
	}

	lifetime, caExpiry := time.Duration(r.years)*certs.Year, folder.CA.Cert.NotAfter
	capped := false // a new certificate expires with the CA, instead of after lifetime
	if r.renew {
		renewed, err := folder.Renew(lifetime)
		for _, c := range renewed {
			capped = capped || c.NotAfter.Equal(caExpiry)
			h := certs.HolderOf(c)
			fmt.Fprintf(w, "renewed %s: %v%s", filepath.Join(r.dir, h.Name), h,
				expirySuffix(c.NotAfter))
		}
		if err != nil {
			return fmt.Errorf("--renew: %w", err)
		}
		fmt.Fprintln(w,
			"\nCopy each cert.pem and ca.pem to its host. No restart is needed.")
	}

	for _, h := range holders {
		c, made, err := folder.Add(h, lifetime)
		if err != nil {
			return err
		}
		verb := "kept"
		if made {
			verb = "created"
			capped = capped || c.NotAfter.Equal(caExpiry)
		}
		fmt.Fprintf(w, "%s %s: %v%s", verb, filepath.Join(r.dir, h.Name), h,
			expirySuffix(c.NotAfter))
	}
	if expiry := folder.CA.Cert.NotAfter; expiry.After(caExpiry) {
		fmt.Fprintf(w, "extended %s: the CA%s", filepath.Join(r.dir, "ca"), expirySuffix(expiry))
	}
	if capped && folder.CA.Intermediate() {
		fmt.Fprintf(w, "\nThe new certificates expire with the intermediate CA on %s, earlier than --years %d. For longer ones, renew %s with its issuer, and run \"strata ca --renew\".\n",
			caExpiry.Format(time.DateOnly), r.years, folder.CertFile("ca"))
	}

	if len(holders) > 0 {
		fmt.Fprintf(w,
			"\nCopy each directory to its host, except %s: anyone with the CA key can issue member certificates.\n", filepath.Join(r.dir, "ca"))
	}
	for _, h := range holders {
		if h.Member {
			fmt.Fprintf(w, "Start member %[1]s with --tls-dir %[1]s, or with --key-file %[1]s/%[2]s --member-tls-cert %[1]s/%[3]s\n", h.Name, certs.ClusterKeyName, certs.CertName)
		} else {
			fmt.Fprintf(w, "Start agent %[1]s with --member-tls-cert %[1]s/%[2]s\n", h.Name,
				certs.CertName)
		}
	}
	return nil
}

// open loads the CA from --dir, or creates one if there is none.
func (r *caRequest) open(w *strings.Builder) (*certs.Folder, error) {
	key := r.key
	folder, err := certs.OpenFolder(r.dir)
	switch {
	case err == nil && key != nil && string(folder.ClusterKey) != string(key):
		return nil, fmt.Errorf(
			"--key-file: %s contains a different cluster key: replace it with the current key",
			filepath.Join(
				r.dir, "ca", certs.ClusterKeyName))
	case err == nil:
		return folder, nil
	case !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("--dir: %w", err)
	case len(r.revoke) > 0:
		return nil, fmt.Errorf("--revoke: there is no CA in %s: specify it with --dir", r.dir)
	case r.renew:
		return nil, fmt.Errorf("--renew: there is no CA in %s: specify it with --dir", r.dir)
	}
	if key == nil {
		key = []byte(coord.NewKey() + "\n")
	}
	folder, err = certs.NewFolder(r.dir, time.Duration(r.years)*certs.Year, key)
	if err != nil {
		return nil, fmt.Errorf("--dir: %w", err)
	}
	fmt.Fprintf(w,
		"created %s: the CA%s", filepath.Join(r.dir, "ca"), expirySuffix(folder.CA.Cert.NotAfter))
	if r.keyFile == "" {
		fmt.Fprintf(w, "created %s: a new cluster key. An existing cluster rejects it; to keep that cluster's key, start over with an empty --dir and --key-file\n",
			filepath.Join(r.dir, "ca", certs.ClusterKeyName))
	}
	return folder, nil
}
