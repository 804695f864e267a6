package server

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// Every value and credential in these tests contains this text.
const auditSecret = "hunter2"

var auditLogin = identity.Login("ann:" + auditSecret)

// auditRecord is an audit record in the JSON log.
type auditRecord struct {
	Msg, Who, From, Agent, Session, What, Path, Result, ACL string
	Relayed                                                 bool
	Writes                                                  map[string]auditRecord
}

// auditedCluster is a secured member whose super users are x509:CN=admin and digest:ops.
type auditedCluster struct {
	srv  *Server
	node *coord.Node
	ca   string

	mu  sync.Mutex
	log bytes.Buffer // guarded by mu
}

func (c *auditedCluster) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.Write(b)
}

func mustDo(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

func newAuditedCluster(t *testing.T, auditWrites bool) *auditedCluster {
	c := &auditedCluster{ca: t.TempDir()}
	folder, err := certs.NewFolder(c.ca, time.Hour, nil)
	mustDo(t, "create a CA", err)
	for _, name := range []string{"one", "admin", "web"} {
		_, _, err = folder.Add(certs.Holder{Name: name, Member: name == "one", Hosts: []string{"127.0.0.1"}},
			time.Hour)
		mustDo(t, "issue a certificate", err)
	}
	users := filepath.Join(t.TempDir(), "users")
	write(t, users, "boss: {role: change, token: boss-token-"+auditSecret+"}\n"+
		"app: {role: register, token: app-token-"+auditSecret+"}")
	c.srv, err = Listen(Config{
		ZKListen: "127.0.0.1:0", AdminListen: "127.0.0.1:0", Admin: AdminConfig{UsersFile: users},
		ZK:         ZKConfig{SuperDigest: identity.Login("ops:" + auditSecret).ID, Reconfig: true},
		SuperUsers: []tiers.Identity{identity.Subject("CN=admin")},
		Logger:     slog.New(slog.NewJSONHandler(c, nil)),
	})
	mustDo(t, "listen", err)
	t.Cleanup(func() { c.srv.Close() })
	cfg, files := memberConfig(t), c.files("one")
	cfg.TLS, cfg.AuditWrites = coord.TLS{Cert: files.Cert, Key: files.Key, CA: files.CA}, auditWrites
	cfg.CheckValues = map[string]func(string, []byte) error{"/": func(path string, value []byte) error {
		if strings.HasSuffix(path, "/invalid") {
			return fmt.Errorf("%s is invalid", value)
		}
		return nil
	}}
	c.node, err = c.srv.OpenNode(t.Context(), cfg)
	mustDo(t, "open the member", err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	mustDo(t, "wait for the member", c.node.Ready(ctx))
	return c
}

func (c *auditedCluster) files(name string) agent.TLS {
	dir := filepath.Join(c.ca, name)
	return agent.TLS{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem"),
		CA: filepath.Join(dir, "ca.pem")}
}

// agent connects with the named certificate to a member or relay. It is a relay if listen is set.
func (c *auditedCluster) agent(t *testing.T, name, member, listen string) *agent.Agent {
	a, err := agent.Open(t.Context(),
		agent.Config{Members: []string{member}, TLS: c.files(name), Listen: listen})
	mustDo(t, "open an agent", err)
	t.Cleanup(func() { a.Close() })
	return a
}

// records stops the member, and returns the audit records after checking them for secrets.
func (c *auditedCluster) records(t *testing.T) (all []auditRecord) {
	mustDo(t, "close the server", c.srv.Close())
	c.mu.Lock()
	defer c.mu.Unlock()
	_, digest, _ := strings.Cut(auditLogin.ID, ":")
	_, superDigest, _ := strings.Cut(c.srv.cfg.ZK.SuperDigest, ":")
	for line := range strings.Lines(c.log.String()) {
		if !strings.Contains(line, `"msg":"audit: `) {
			continue
		}
		for _, secret := range []string{auditSecret, digest, superDigest} {
			if strings.Contains(line, secret) {
				t.Errorf("a record contains the secret %q: %s", secret, line)
			}
		}
		var r auditRecord
		mustDo(t, "decode "+line, json.Unmarshal([]byte(line), &r))
		all = append(all, r)
	}
	return all
}

// auditedClient writes over one protocol.
type auditedClient struct {
	name, who         string
	viaAgent, relayed bool
	session           string
	submit            func(ops ...tiers.Op) (created string)
}

func goClient(t *testing.T, name, who string, node interface {
	data.Tree
	Session(context.Context) (*session.Session, error)
},
) auditedClient {
	s, err := node.Session(t.Context())
	mustDo(t, "open a session", err)
	return auditedClient{
		name: name, who: who, viaAgent: name != "embedded", relayed: name == "relay",
		session: s.ID().String(),
		submit: func(ops ...tiers.Op) string {
			r, err := tiers.Do(t.Context(), node.Tier(),
				tiers.Txn{Session: s.ID(), Ops: ops, Note: auditSecret})
			if err != nil {
				return ""
			}
			return r.Results[0].Path
		},
	}
}

func connectZK(t *testing.T, srv *Server, user string) *zk.Conn {
	conn, _, err := zk.Connect([]string{srv.Addrs().ZK.String()}, 30*time.Second,
		zk.WithLogger(slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)))
	mustDo(t, "connect", err)
	t.Cleanup(conn.Close)
	mustDo(t, "log in", conn.AddAuth("digest", []byte(user+":"+auditSecret)))
	return conn
}

func zkClient(conn *zk.Conn, name, who string) auditedClient {
	submit := func(ops ...tiers.Op) (created string) {
		var acl []zk.ACL
		op := ops[0]
		for _, e := range op.ACL {
			acl = append(acl, zk.ACL{Perms: int32(e.Perms), Scheme: e.Who.Scheme, ID: e.Who.ID})
		}
		switch {
		case len(ops) > 1:
			conn.Multi(&zk.CreateRequest{Path: op.Path, Data: op.Data, Acl: acl},
				&zk.DeleteRequest{Path: ops[1].Path, Version: -1})
		case op.Kind == tiers.OpCreate:
			created, _ = conn.Create(op.Path, op.Data, int32(op.Mode), acl)
		case op.Kind == tiers.OpSetData:
			conn.Set(op.Path, op.Data, -1)
		case op.Kind == tiers.OpSetACL:
			conn.SetACL(op.Path, acl, -1)
		default:
			conn.Delete(op.Path, -1)
		}
		return created
	}
	return auditedClient{name: name, who: who, viaAgent: name != "zookeeper", submit: submit,
		session: tiers.SessionID(conn.SessionID()).String()}
}

// clients returns an administrator, or an ordinary client, for each protocol except HTTP.
func (c *auditedCluster) clients(t *testing.T, admin bool) []auditedClient {
	cert, user := "web", "web"
	if admin {
		cert, user = "admin", "ops"
	}
	member, subject := c.node.Addr().String(), "x509:CN="+cert
	direct, relay := c.agent(t, cert, member, ""), c.agent(t, "web", member, "127.0.0.1:0")
	all := []auditedClient{
		zkClient(connectZK(t, c.srv, user), "zookeeper", "digest:"+user),
		goClient(t, "agent", subject, direct),
		goClient(t, "relay", subject, c.agent(t, cert, relay.Addr().String(), "")),
		zkClient(connectZK(t, start(t, direct, Config{ZKListen: "127.0.0.1:0"}), "bob"),
			"zookeeper-at-agent", subject+" digest:bob"),
	}
	if !admin {
		all = append(all, goClient(t, "embedded", "embedded", c.node))
	}
	return all
}

// writeAll makes each kind of write below dir, and returns the expected records as "WHAT PATH
// RESULT [ACL]". The results are checked only through those records.
func (c *auditedClient) writeAll(dir string, admin bool) (want []string) {
	op := func(kind tiers.OpKind, name string) tiers.Op {
		return tiers.Op{Kind: kind, Path: dir + name, Data: []byte(auditSecret), ACL: tiers.OpenACL,
			Version: tiers.AnyVersion}
	}
	expect := func(op tiers.Op, result string) {
		want = append(want, fmt.Sprint(op.Kind, " ", op.Path, " ", result))
	}
	single := func(op tiers.Op, result string) {
		if created := c.submit(op); created != "" {
			op.Path = created
		}
		expect(op, result)
	}
	single(op(tiers.OpCreate, ""), "ok")
	single(op(tiers.OpCreate, "/a"), "ok")
	single(op(tiers.OpCreate, "/invalid"), "bad-value")
	single(op(tiers.OpSetData, "/a"), "ok")
	single(op(tiers.OpDelete, "/missing"), "no-node")
	sequential := op(tiers.OpCreate, "/item-")
	sequential.Mode = tiers.PersistentSequential
	single(sequential, "ok")
	protect := op(tiers.OpSetACL, "/a")
	protect.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: auditLogin}}
	single(protect, "ok digest:ann:cdrwa")
	single(op(tiers.OpSetData, "/a"), map[bool]string{true: "ok", false: "denied"}[admin])
	single(op(tiers.OpDelete, "/a"), "ok")

	first, second := op(tiers.OpCreate, "/m"), op(tiers.OpDelete, "/m")
	c.submit(first, second)
	expect(first, "ok")
	expect(second, "ok")
	return want
}

func TestWritesAreAuditedOverEveryProtocolAndTier(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]struct{ admin, auditWrites bool }{
		"administrators": {admin: true}, "other clients": {}, "with AuditWrites": {auditWrites: true},
	} {
		t.Run(name, func(t *testing.T) {
			c := newAuditedCluster(t, mode.auditWrites)
			var clients []auditedClient
			want := make(map[string][]string)   // by session
			t.Run("write", func(t *testing.T) { // closes the clients before the member stops
				clients = c.clients(t, mode.admin)
				for _, route := range []string{"/locks", "/config", "/services"} {
					for i, client := range clients {
						if i == 0 && route != "/services" { // an eventual route's prefix always exists
							client.submit(tiers.Op{Kind: tiers.OpCreate, Path: route, ACL: tiers.OpenACL})
							want[client.session] = append(want[client.session], "create "+route+" ok")
						}
						want[client.session] = append(want[client.session],
							client.writeAll(route+"/"+client.name, mode.admin)...)
					}
				}
			})
			records := c.records(t)
			if !mode.admin && !mode.auditWrites {
				if len(records) > 0 {
					t.Errorf("records = %+v, want none", records)
				}
				return
			}
			for _, client := range clients {
				client.check(t, records, want[client.session])
			}
			for _, r := range records {
				if want[r.Session] == nil {
					t.Errorf("record = %+v, want only those of the clients", r)
				}
			}
		})
	}
}

// check compares the records of the client's session with want, in any order.
func (c *auditedClient) check(t *testing.T, records []auditRecord, want []string) {
	var got []string
	for _, r := range records {
		if r.Session != c.session {
			continue
		}
		got = append(got, strings.TrimSpace(fmt.Sprint(r.What, " ", r.Path, " ", r.Result, " ", r.ACL)))
		if r.Who != c.who || (r.Agent != "") != c.viaAgent || r.Relayed != c.relayed ||
			strings.HasPrefix(r.From, "127.0.0.1") == (c.name == "embedded") {
			t.Errorf("%s: record = %+v, want %s and the client's address and agent", c.name, r, c.who)
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("%s: records:\n%s\nwant:\n%s", c.name, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestLargeValuesSettingsAndReconfigAreAudited(t *testing.T) {
	t.Parallel()
	c := newAuditedCluster(t, false)
	a := c.agent(t, "admin", c.node.Addr().String(), "")
	_, err := large.Put(t.Context(), a.Tier(), large.Write{
		Path: "/large", Value: bytes.Repeat([]byte(auditSecret), 300_000), Version: tiers.AnyVersion,
	})
	mustDo(t, "put a large value", err)
	mustDo(t, "turn on inheritance", aclinherit.Set(t.Context(), a.Tier(), true))
	conn := connectZK(t, c.srv, "ops")
	if _, err := conn.IncrementalReconfig(nil, []string{"9"}, -1); err == nil {
		t.Error("reconfig of a single member succeeded")
	}
	conn.Close()
	var got []string
	for _, r := range c.records(t) {
		got = append(got, fmt.Sprint(r.Who, " ", r.What, " ", r.Path, " ", r.Result))
		if tiers.AtOrBelow(r.Path, tiers.PiecesPath) {
			t.Errorf("record = %+v, want none for chunks", r)
		}
	}
	for _, want := range []string{
		"x509:CN=admin create /large ok", "x509:CN=admin create " + aclinherit.Path + " ok",
		"digest:ops reconfig /zookeeper/config failed",
	} {
		if !slices.Contains(got, want) {
			t.Errorf("records = %q, want %q", got, want)
		}
	}
}

func (c *auditedCluster) request(t *testing.T, user, method, uri, body string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method,
		"http://"+c.srv.Addrs().Admin.String()+uri, strings.NewReader(body))
	mustDo(t, uri, err)
	r.Header.Set("Authorization", "Bearer "+user+"-token-"+auditSecret)
	r.Header.Set("Strata-Confirm", "delete")
	resp, err := http.DefaultClient.Do(r)
	mustDo(t, uri, err)
	resp.Body.Close()
	if resp.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s %s = %s, want success", method, uri, resp.Status)
	}
}

func TestHTTPChangesAreAuditedOnce(t *testing.T) {
	t.Parallel()
	for _, auditWrites := range []bool{false, true} {
		c := newAuditedCluster(t, auditWrites)
		var deleted []string
		for _, root := range []string{"/billing", "/config/billing", "/services/billing"} {
			deleted = append(deleted, root)
			for i := range 20 { // more than the request's own record includes
				deleted = append(deleted, fmt.Sprint(root, "/", i))
				_, err := c.node.Put(t.Context(), deleted[len(deleted)-1], []byte(auditSecret))
				mustDo(t, "put", err)
			}
			c.request(t, "boss", http.MethodDelete,
				"/v1/tree?below=true&version=0&path="+url.QueryEscape(root), "")
		}
		c.request(t, "boss", http.MethodPut, "/v1/config/value?path=/config/db", auditSecret)
		c.request(t, "boss", http.MethodPut, "/v1/limits?tag=report&rate=5", "")
		for range 2 { // the second request is a renewal
			c.request(t, "app", http.MethodPut, "/v1/services/api/10.0.0.5:80", `{"ttl": "10m"}`)
		}

		var requests, separate, deletions []string
		for _, r := range c.records(t) {
			if r.Who == "embedded" {
				continue
			}
			if r.Who != "boss" && r.Who != "app" || !strings.HasPrefix(r.From, "127.0.0.1:") {
				t.Errorf("record = %+v, want the HTTP caller and its address", r)
			}
			writes := slices.Collect(maps.Values(r.Writes))
			if r.Msg == "audit: write" {
				writes, separate = append(writes, r), append(separate, r.What)
			} else {
				requests = append(requests, r.What)
			}
			for _, w := range writes {
				if w.What == "delete" && w.Result == "ok" {
					deletions = append(deletions, w.Path)
				}
			}
		}
		if len(requests) != 6 {
			t.Errorf("requests = %q, want the 6 changes", requests)
		}
		if got := slices.Compact(separate); !slices.Equal(got, []string{"delete"}) {
			t.Errorf("operations with separate records = %q, want only the recursive deletes", got)
		}
		slices.Sort(deleted)
		slices.Sort(deletions)
		if !slices.Equal(deletions, deleted) {
			t.Errorf("logged deletions = %q, want each of %q once", deletions, deleted)
		}
	}
}
