package server

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/auth/localtoken"
	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/tiers"
)

// localResponse is the response to a request over loopback.
type localResponse struct {
	code            int
	body, tokenFile string
}

// requestLocally sends a request such as "GET /v1/status". token may be empty.
func requestLocally(t *testing.T, base, request, token string) localResponse {
	t.Helper()
	method, target, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, base+target, nil)
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	r.Header.Set("Strata-Confirm", "delete")
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return localResponse{response.StatusCode, string(body), response.Header.Get(localtoken.Header)}
}

func adminURL(srv *Server) string { return "http://" + srv.Addrs().Admin.String() }

func TestLocalCallerNeedsTokenToBypassACLs(t *testing.T) {
	t.Parallel()
	cfg := memberConfig(t)
	node := openNode(t, cfg)
	base := adminURL(start(t, node, Config{AdminListen: "127.0.0.1:0"}))
	owner := []tiers.ACL{{Who: identity.Subject("CN=owner"), Perms: tiers.PermAll}}
	for _, path := range []string{"/config", "/config/secret", "/services/secret"} {
		op := tiers.Op{Kind: tiers.OpCreate, Path: path, ACL: owner}
		_, err := tiers.Do(t.Context(), tiers.As(node.Tier(), identity.Super()), tiers.Txn{Ops: []tiers.Op{op}})
		if err != nil {
			t.Fatal(err)
		}
	}
	token, err := localtoken.Find(cfg.Dir)
	if err != nil {
		t.Fatal(err)
	}

	for _, x := range []struct {
		request string
		want    int // without the token
	}{
		{"GET /v1/backup", http.StatusUnauthorized},
		{"GET /v1/access", http.StatusUnauthorized},
		{"GET /v1/tree/value?path=/config/secret", http.StatusForbidden},
		{"GET /v1/config/value?path=/config/secret", http.StatusForbidden},
		{"PUT /v1/config/value?path=/config/secret", http.StatusForbidden},
		{"DELETE /v1/tree?path=/config/secret&version=1", http.StatusForbidden},
		{"PUT /v1/services/secret/10.0.0.1:80", http.StatusForbidden},
		{"PUT /v1/services/secret/10.0.0.1:80/drain", http.StatusForbidden},
		{"DELETE /v1/services/secret/10.0.0.1:80", http.StatusForbidden},
	} {
		got := requestLocally(t, base, x.request, "")
		if got.code != x.want || got.tokenFile != token.File {
			t.Errorf("%s without the token = %+v, want %d that names %s", x.request, got, x.want, token.File)
		}
		if got := requestLocally(t, base, x.request, token.Value); got.code/100 != 2 || got.tokenFile != "" {
			t.Errorf("%s with the token = %+v, want success that names no file", x.request, got)
		}
	}
}

func TestProtectiveSettingsRefuseLocalCallerWithoutCredential(t *testing.T) {
	t.Parallel()
	key, users := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "users")
	write(t, key, base64.StdEncoding.EncodeToString([]byte(rand.Text()+"padded")))
	write(t, users, "ann: {role: read, token: token-of-ann-0123456789}\n")
	cfg := memberConfig(t)
	cfg.KeyFile = key
	member := openNode(t, cfg)
	keyedAgent := openNode(t, coord.Config{
		Role: coord.Agent, KeyFile: key, Join: []string{member.Addr().String()},
	})
	cfg = memberConfig(t)
	cfg.Role, cfg.Voters, cfg.KeyFile = coord.Auto, 1, key
	instance := openNode(t, cfg)

	enforced := ZKConfig{EnforceAuthSchemes: []string{"digest"}}
	trusted := AdminConfig{Loopback: "all"}
	super := []tiers.Identity{identity.Subject("CN=admin")}
	for name, x := range map[string]struct {
		node                  Node
		cfg                   Config
		wantStatus, wantDebug int
	}{
		"member":                 {member, Config{}, 200, 401},
		"instance":               {instance, Config{}, 200, 401},
		"none":                   {member, Config{Admin: AdminConfig{Loopback: "none"}}, 401, 401},
		"users":                  {member, Config{Admin: AdminConfig{UsersFile: users}}, 401, 401},
		"enforced login":         {member, Config{ZK: enforced}, 401, 401},
		"super user":             {member, Config{SuperUsers: super}, 401, 401},
		"token directory":        {member, Config{Admin: AdminConfig{LocalTokenDir: t.TempDir()}}, 401, 401},
		"trusted, with users":    {member, Config{Admin: AdminConfig{UsersFile: users, Loopback: "all"}}, 401, 401},
		"agent with credentials": {keyedAgent, Config{}, 401, 401},
		"trusted login":          {member, Config{ZK: enforced, Admin: trusted}, 200, 200},
		"trusted agent":          {keyedAgent, Config{Admin: trusted}, 200, 200},
	} {
		t.Run(name, func(t *testing.T) {
			x.cfg.AdminListen = "127.0.0.1:0"
			base := adminURL(start(t, x.node, x.cfg))
			if got := requestLocally(t, base, "GET /v1/status", ""); got.code != x.wantStatus {
				t.Errorf("GET /v1/status = %d, want %d", got.code, x.wantStatus)
			}
			got := requestLocally(t, base, "GET /debug/pprof/", "")
			if got.code != x.wantDebug {
				t.Fatalf("GET /debug/pprof/ = %d, want %d", got.code, x.wantDebug)
			}
			if got.code == http.StatusOK {
				return
			}
			token, err := localtoken.Read(got.tokenFile)
			if err != nil {
				t.Fatal(err)
			}
			if got := requestLocally(t, base, "GET /debug/pprof/", token.Value); got.code != http.StatusOK {
				t.Errorf("GET /debug/pprof/ with the token = %d, want 200", got.code)
			}
		})
	}
}

func TestOnlyAgentsHaveCredentialsThatClientsWouldShare(t *testing.T) {
	cert := coord.TLS{Cert: "cert.pem"}
	for name, x := range map[string]struct {
		got  nodeFacts
		want bool
	}{
		"voter with both":           {factsOfConfig(&coord.Config{KeyFile: "key", TLS: cert}), false},
		"plain agent":               {factsOfConfig(&coord.Config{Role: coord.Agent}), false},
		"agent with a key":          {factsOfConfig(&coord.Config{Role: coord.Agent, KeyFile: "key"}), true},
		"agent with a certificate":  {factsOfConfig(&coord.Config{Role: coord.Agent, TLS: cert}), true},
		"instance with a key":       {factsOfConfig(&coord.Config{Role: coord.Auto, KeyFile: "key"}), false},
		"instance with certificate": {factsOfConfig(&coord.Config{Role: coord.Auto, TLS: cert}), true},
	} {
		if x.got.hasCredentials != x.want {
			t.Errorf("%s: hasCredentials = %v, want %v", name, x.got.hasCredentials, x.want)
		}
	}
}

func TestAgentWithoutDirKeepsTokenInPrivateTemporaryDirectory(t *testing.T) {
	t.Parallel()
	member := openNode(t, memberConfig(t))
	a, err := agent.Open(t.Context(), agent.Config{Members: []string{member.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	srv := start(t, a, Config{AdminListen: "127.0.0.1:0"})
	if got := requestLocally(t, adminURL(srv), "GET /v1/status", ""); got.code != http.StatusOK {
		t.Errorf("GET /v1/status = %d, want 200", got.code)
	}
	got := requestLocally(t, adminURL(srv), "GET /v1/debug", "")
	if got.code != http.StatusUnauthorized || !strings.Contains(got.body, got.tokenFile) {
		t.Errorf("GET /v1/debug = %+v, want 401 that names the token's file", got)
	}
	dir := filepath.Dir(got.tokenFile)
	if info, err := os.Stat(dir); err != nil || !platform.HasMode(info, 0o700) {
		t.Errorf("directory of the token = %v, %v; want mode 0700", info, err)
	}

	if err := srv.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("directory of the token after Close: %v, want it deleted", err)
	}
}

func TestAgentWithCredentialsRefusesLocalCallerBeforeItConnects(t *testing.T) {
	t.Parallel()
	withToken := agent.Config{TLS: agent.TLS{Token: "token"}} // both lack members, and fail to open
	for name, x := range map[string]struct {
		attempts  []agent.Config
		wantCode  int
		wantError string
	}{
		"at first":   {[]agent.Config{withToken, withToken}, http.StatusUnauthorized, "agent"},
		"in a retry": {[]agent.Config{{}, withToken}, http.StatusOK, "had no credentials"},
	} {
		srv, err := Listen(Config{AdminListen: "127.0.0.1:0"})
		if err != nil {
			t.Fatal(err)
		}
		defer srv.Close()
		for _, cfg := range x.attempts {
			_, err = srv.OpenAgent(t.Context(), cfg)
		}
		if err == nil || !strings.Contains(err.Error(), x.wantError) {
			t.Errorf("%s: OpenAgent = %v, want an error with %q", name, err, x.wantError)
		}
		if got := requestLocally(t, adminURL(srv), "GET /v1/status", ""); got.code != x.wantCode {
			t.Errorf("%s: GET /v1/status = %d, want %d", name, got.code, x.wantCode)
		}
	}
}

func TestTokenIsStoredOnceAdminHandlerIsMounted(t *testing.T) {
	t.Parallel()
	cfg := memberConfig(t)
	srv := start(t, openNode(t, cfg), Config{})
	if _, err := localtoken.Find(cfg.Dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Find without an admin API = %v, want no token", err)
	}
	web := httptest.NewServer(srv.AdminHandler())
	defer web.Close()
	token, err := localtoken.Find(cfg.Dir)
	if err != nil {
		t.Fatal(err)
	}
	if got := requestLocally(t, web.URL, "GET /v1/backup", token.Value); got.code != http.StatusOK {
		t.Errorf("GET /v1/backup with the token = %d, want 200", got.code)
	}
	if dir := filepath.Dir(backUpAsCommand(t, web.URL)); dir != cfg.Dir {
		t.Errorf("directory of the token for the application's port = %s, want %s", dir, cfg.Dir)
	}

	if err := srv.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := localtoken.Find(cfg.Dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Find after Close = %v, want no token", err)
	}
}

// backUpAsCommand requests a backup with the token that a refusal names, and returns its file.
func backUpAsCommand(t *testing.T, base string) (file string) {
	t.Helper()
	token, err := localtoken.Read(requestLocally(t, base, "GET /v1/backup", "").tokenFile)
	if err != nil {
		t.Fatal(err)
	}
	if !token.IsFor(netip.MustParseAddrPort(strings.TrimPrefix(base, "http://"))) {
		t.Errorf("the token in %s is not for %s", token.File, base)
	}
	if got := requestLocally(t, base, "GET /v1/backup", token.Value); got.code != http.StatusOK {
		t.Errorf("GET /v1/backup with the token in %s = %d, want 200", token.File, got.code)
	}
	if got := requestLocally(t, base, "GET /v1/backup", token.Value+"X"); got.code != http.StatusUnauthorized {
		t.Errorf("GET /v1/backup with a wrong secret = %d, want 401", got.code)
	}
	return token.File
}

func TestLostTokenIsStoredAgainInTemporaryDirectory(t *testing.T) {
	t.Parallel()
	cfg := memberConfig(t)
	srv := start(t, openNode(t, cfg), Config{AdminListen: "127.0.0.1:0"})
	original := backUpAsCommand(t, adminURL(srv))
	write(t, original, "") // as on a full disk
	first := backUpAsCommand(t, adminURL(srv))
	if again := backUpAsCommand(t, adminURL(srv)); again != first || first == original {
		t.Errorf("token files = %s, then %s; want one copy of %s", first, again, original)
	}
	if err := os.RemoveAll(filepath.Dir(first)); err != nil { // as a cleaner of temporary files does
		t.Fatal(err)
	}
	second := backUpAsCommand(t, adminURL(srv))

	if err := srv.Close(); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{first, second} {
		if _, err := os.Stat(filepath.Dir(file)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("directory of %s after Close: %v, want it deleted", file, err)
		}
	}
}

func TestInvalidLoopbackAccessIsRejected(t *testing.T) {
	if err := (Config{Admin: AdminConfig{Loopback: "true"}}).Validate(); err == nil {
		t.Error(`Validate with Loopback "true" = nil, want an error`)
	}
}

func TestLocalTokenDirConflictsWithFullLoopbackAccess(t *testing.T) {
	for loopback, wantError := range map[string]bool{"": false, "none": false, "all": true} {
		c := Config{AdminListen: "127.0.0.1:0", Admin: AdminConfig{LocalTokenDir: "dir", Loopback: loopback}}
		if err := c.Validate(); (err != nil) != wantError {
			t.Errorf("Validate with Loopback %q = %v, want an error: %v", loopback, err, wantError)
		}
	}
}

func TestLocalTokenDirReplacesNodeDirectory(t *testing.T) {
	t.Parallel()
	cfg, dir := memberConfig(t), filepath.Join(t.TempDir(), "missing")
	srv := start(t, openNode(t, cfg), Config{AdminListen: "127.0.0.1:0", Admin: AdminConfig{LocalTokenDir: dir}})
	token, err := localtoken.Find(dir)
	if err != nil {
		t.Fatal(err)
	}
	if file := backUpAsCommand(t, adminURL(srv)); file != token.File {
		t.Errorf("token file in the refusal = %s, want %s", file, token.File)
	}
	if _, err := localtoken.Find(cfg.Dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Find in the node's directory = %v, want no token", err)
	}

	if err := srv.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(token.File); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("token file after Close: %v, want it deleted", err)
	}
}

func TestLocalTokenAllowsNetworkOnlyIfServerAcceptsItThere(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		admin AdminConfig
		want  bool
	}{
		{AdminConfig{}, false},
		{AdminConfig{RemoteReads: true}, true},
		{AdminConfig{RemoteReads: true, UsersFile: "users.yaml"}, false},
		{AdminConfig{RemoteReads: true, CAFile: "ca.pem"}, false},
	} {
		var local localAdmin
		if err := local.issue(&Config{Admin: c.admin}, nil, nodeFacts{}, nil); err != nil {
			t.Fatal(err)
		}
		if got := local.token.AllowsNetwork(); got != c.want {
			t.Errorf("with %+v, AllowsNetwork() = %v, want %v", c.admin, got, c.want)
		}
	}
}
