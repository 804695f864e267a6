package coord

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/config"
	configrelease "github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/internal/recipe/stage"
	recipesteps "github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat"
)

// aclUser is a column of the permission matrix. Each user has the permissions of the previous one.
type aclUser int

const (
	asAnonymous aclUser = iota
	asReader
	asWriter
	asAdmin
	asOperator
)

func (u aclUser) String() string {
	return [...]string{"anonymous", "reader", "writer", "admin", "super"}[u]
}

func (u aclUser) digest() tiers.Identity { return config.Digest(u.String(), "pw") }

func (u aclUser) caller() []tiers.Identity {
	switch u {
	case asAnonymous:
		return nil
	case asOperator:
		return super
	}
	return []tiers.Identity{u.digest()}
}

// aclFixture is a single-member testCluster with TLS and a read-only root.
type aclFixture struct {
	*testCluster
	node  *Node
	creds *credentials
}

// withACLFixture runs f on fake time.
func withACLFixture(t *testing.T, f func(*testing.T, *aclFixture)) {
	faketime.Test(t, func(t *testing.T) {
		c := &aclFixture{creds: &credentials{t, newCA(t)}}
		c.testCluster = newTestCluster(t, 1, 1, c.creds.members())
		t.Cleanup(c.close)
		c.node = c.members[0].current()
		awaitSettings(t, c.node)
		c.seed(createOp("/config", ""), tiers.Op{Kind: tiers.OpSetACL, Path: "/",
			ACL: []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}})
		f(t, c)
	})
}

func (c *aclFixture) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *aclFixture) seed(ops ...tiers.Op) {
	c.t.Helper()
	c.must(c.goClient(c.node.Tier(), super)(ops...))
}

// protect creates /config/NAME with an ACL for the users of the matrix.
func (c *aclFixture) protect(name string) string {
	op := createOp("/config/"+name, "max: 1")
	op.ACL = []tiers.ACL{
		{Perms: tiers.PermRead, Who: asReader.digest()},
		{Perms: tiers.PermRead | tiers.PermWrite, Who: asWriter.digest()},
		{Perms: tiers.PermAll, Who: asAdmin.digest()},
	}
	c.seed(op)
	return op.Path
}

// connect opens a relay with a certificate, and an agent with a token behind it.
func (c *aclFixture) connect() (direct, relayed *agent.Agent) {
	const host, addr = "10.0.1.1", "10.0.1.1:7400"
	f := tlsFiles(c.t, c.creds.ca, certs.Holder{Name: "web", Hosts: []string{host}}, year)
	direct = c.openAgent(host, agent.Config{Members: c.addresses(), Listen: addr,
		TLS: agent.TLS{Cert: f.Cert, Key: f.Key, CA: f.CA}})
	return direct, c.openAgent("10.0.1.2",
		agent.Config{Members: []string{addr}, TLS: c.creds.token("db")})
}

// openAgent opens an agent that has the passwords of all users.
func (c *aclFixture) openAgent(host string, cfg agent.Config) *agent.Agent {
	cfg.Network, cfg.Logger = c.net.Host(host), testLogger(host)
	a, err := agent.Open(c.t.Context(), cfg)
	c.must(err)
	c.t.Cleanup(func() { a.Close() })
	for user := asReader; user <= asOperator; user++ {
		a.Login(user.digest(), "pw")
	}
	return a
}

type submitFunc func(...tiers.Op) error

func (c *aclFixture) goClient(tier tiers.Tier, caller []tiers.Identity) submitFunc {
	return func(ops ...tiers.Op) error {
		_, err := tiers.Do(c.t.Context(), tier, tiers.Txn{Caller: caller, Ops: ops})
		return err
	}
}

// zkClient serves the ZooKeeper protocol in front of a tier and connects to it as user.
func (c *aclFixture) zkClient(tier tiers.Tier, s tiers.Sessions, user aclUser) submitFunc {
	listener, err := c.net.Host("10.0.3.1").Listen("10.0.3.1:0")
	c.must(err)
	server, err := zkcompat.Listen(zkcompat.Config{Listen: listener, Tier: tier, Sessions: s,
		SuperDigest: asOperator.digest().ID, Logger: testLogger("zk")})
	c.must(err)
	conn, events, err := zk.Connect([]string{listener.Addr().String()}, time.Minute,
		zk.WithLogInfo(false),
		zk.WithDialer(func(_, addr string, _ time.Duration) (net.Conn, error) {
			return c.net.Host("10.0.3.2").Dial(c.t.Context(), addr)
		}))
	c.must(err)
	c.t.Cleanup(func() {
		conn.Close()
		for range events {
		}
		server.Close(c.t.Context())
	})
	if user != asAnonymous {
		c.must(conn.AddAuth("digest", []byte(user.String()+":pw")))
	}
	return func(ops ...tiers.Op) (err error) {
		var multi []any
		open := zk.WorldACL(zk.PermAll)
		for _, op := range ops {
			switch op.Kind {
			case tiers.OpCreate:
				multi = append(multi, &zk.CreateRequest{
					Path: op.Path, Data: op.Data, Acl: open, Flags: int32(op.Mode),
				})
			case tiers.OpSetData:
				multi = append(multi, &zk.SetDataRequest{Path: op.Path, Data: op.Data, Version: -1})
			case tiers.OpDelete:
				multi = append(multi, &zk.DeleteRequest{Path: op.Path, Version: -1})
			default:
				_, err = conn.SetACL(op.Path, open, -1)
			}
		}
		if multi != nil {
			_, err = conn.Multi(multi...)
		}
		// For any other client than a super user, Strata's own znodes are missing.
		if errors.Is(err, zk.ErrNoAuth) || errors.Is(err, zk.ErrNoNode) && user != asOperator {
			return tiers.ErrNoAuth
		}
		return err
	}
}

// permissionRow is an operation and the least privileged user that may perform it. Later rows
// depend on the effects of earlier ones.
type permissionRow struct {
	operation string
	minUser   aclUser
	ops       []tiers.Op
}

func permissionRows(name, path string) []permissionRow {
	own := func(dir string) string { return tiers.OwnPath + "/" + dir + "/" + name }
	record := func(state string) string {
		return fmt.Sprintf(`{"name":%q,"state":%q,"stage":-1,"stages":["1%%"],`+
			`"changes":[{"path":%q}]}`, name, state, path)
	}
	plan := func(state string) tiers.Op {
		return setOp(stage.PlanPath, `{"releases":[`+record(state)+`]}`)
	}
	row := func(operation string, minUser aclUser, ops ...tiers.Op) permissionRow {
		return permissionRow{operation, minUser, ops}
	}
	rule, value, store := rulepath.Of(path), stage.ValuePath(name, path), own("pieces")
	settings := serviceSettingsPath + "/" + url.PathEscape(path)
	return []permissionRow{
		row("set a rule", asAdmin, createOp(rule, `{"format":"yaml"}`)),
		row("replace a rule", asAdmin, setOp(rule, `{"format":"json"}`)),
		row("activate a rule", asAdmin, createOp(rule+"/known", ""), deleteOp(rule+"/known")),
		row("remove a rule", asAdmin, deleteOp(rule)),
		row("set a rate limit", asOperator, createOp(own("limits"), "{}")),
		row("remove a rate limit", asOperator, deleteOp(own("limits"))),
		row("stage", asWriter, createOp(own("rollouts"), record("paused")),
			createOp(own("reports"), ""), createOp(own("staged"), ""), createOp(value, "max: 2"),
			plan("")),
		row("pause or resume", asWriter, setOp(own("rollouts"), record("paused")), plan("")),
		row("rewrite the plan unchanged", asOperator, plan("")),
		row("edit a staged value", asOperator, setOp(value, "max: 3")),
		row("withdraw", asWriter, plan("back")),
		row("discard a staged value", asWriter, deleteOp(value)),
		row("remove a plan entry", asWriter, setOp(stage.PlanPath, "{}")),
		row("delete reports", asOperator, deleteOp(own("reports"))),
		row("delete a rollout record", asOperator, deleteOp(own("rollouts"))),
		row("apply", asWriter, createOp(own("releases"), record("")), setOp(path, "max: 2")),
		row("edit a release record", asOperator, setOp(own("releases"), record(""))),
		row("delete a release record", asOperator, deleteOp(own("releases"))),
		row("forge a release record", asOperator, createOp(own("releases"), record(""))),
		row("begin an upload", asWriter, createOp(store, path), createOp(store+"/turn", "")),
		row("upload a chunk", asWriter, createOp(store+"/00", "x")),
		row("pin chunks", asWriter, setOp(store+"/turn", "")),
		row("edit a chunk", asOperator, setOp(store+"/00", "y")),
		row("delete a chunk", asOperator, deleteOp(store+"/00")),
		row("create service settings", asWriter, createOp(settings, `{"fail_closed":true}`)),
		row("change service settings", asWriter, setOp(settings, "{}")),
		row("delete service settings", asWriter, deleteOp(settings)),
		row("create an unknown znode", asOperator, createOp(tiers.OwnPath+"/"+name, "")),
		row("set an ACL", asOperator, tiers.Op{Kind: tiers.OpSetACL, Path: tiers.OwnPath,
			ACL: tiers.OpenACL, Version: -1}),
	}
}

// The test checks the table in docs/security.md with raw transactions, so that client-side checks
// play no part. All control-plane znodes have open ACLs, as in data that release 0.2.0 stored.
func TestMembersEnforceDocumentedPermissions(t *testing.T) {
	t.Parallel()
	withACLFixture(t, func(t *testing.T, c *aclFixture) {
		c.seed(createOp(tiers.OwnPath, ""))
		for dir := range strings.FieldsSeq(
			"rules limits releases rollouts stages staged reports pieces services") {
			c.seed(createOp(tiers.OwnPath+"/"+dir, ""))
		}
		direct, relayed := c.connect()
		for user := range asOperator + 1 {
			for _, via := range []struct {
				name    string
				isAgent bool
				submit  submitFunc
			}{
				{"go", false, c.goClient(c.node.Tier(), user.caller())},
				{"zk", false, c.zkClient(c.node.Tier(), c.node.Sessions(), user)},
				{"agent", true, c.goClient(direct.Tier(), user.caller())},
				{"relay", true, c.goClient(relayed.Tier(), user.caller())},
				{"zk-agent", true, c.zkClient(direct.Tier(), direct.Sessions(), user)},
			} {
				name, effective := fmt.Sprint(via.name, "-", user), user
				if via.isAgent && user == asOperator {
					effective = asAnonymous // members ignore an agent's claim to be a super user
				}
				for _, row := range permissionRows(name, c.protect(name)) {
					var want error
					if effective < row.minUser || strings.HasPrefix(via.name, "zk") && user != asOperator {
						want = tiers.ErrNoAuth
					}
					err := via.submit(row.ops...)
					if !errors.Is(err, want) {
						t.Errorf("%s: %s: got %v, want %v", name, row.operation, err, want)
					}
					if err != nil {
						c.seed(row.ops...)
					}
				}
			}
		}
	})
}

func (c *aclFixture) newRelease(name string) configrelease.Release {
	return configrelease.Release{Name: name, As: asWriter.caller(),
		Changes: []configrelease.Change{{Path: c.protect(name), Value: []byte("max: 2")}}}
}

func (c *aclFixture) beginRollout(name string) {
	_, err := rollout.Begin(c.t.Context(), c.node, c.newRelease(name),
		rollout.How{Stages: []rollout.Stage{{Percent: 50}}})
	c.must(err)
}

func TestConfigHTTPAPIEnforcesPermissionMatrix(t *testing.T) {
	t.Parallel()
	withACLFixture(t, func(t *testing.T, c *aclFixture) {
		for user := range asOperator + 1 {
			applied, staged := fmt.Sprint("applied-", user), fmt.Sprint("staged-", user)
			plan, err := configrelease.Prepare(t.Context(), c.node, c.newRelease(applied))
			c.must(err)
			_, err = plan.Apply(t.Context())
			c.must(err)
			c.beginRollout(staged)
			handler := configAPI(confighttp.Config{Node: c.node,
				Caller: func(*http.Request) []tiers.Identity { return user.caller() }})
			for _, request := range []struct {
				target  string
				minUser aclUser
			}{
				{"releases/" + applied + "/rollback", asWriter},
				{"releases/" + staged + "/rollback", asWriter},
				// This comes last, because it stores a malformed record under the rollout's name.
				{"value?path=" + tiers.OwnPath + "/releases/" + staged, asOperator},
			} {
				target := request.target
				w, want := httptest.NewRecorder(), http.StatusOK
				if user < request.minUser {
					want = http.StatusForbidden
				}
				body := "{}"
				if strings.HasSuffix(target, "/rollback") {
					body = ""
				}
				handler.ServeHTTP(w, httptest.NewRequest(http.MethodPut, "/v1/config/"+target,
					strings.NewReader(body)))
				if w.Code != want || strings.Contains(w.Body.String(), user.digest().ID) {
					t.Errorf("%v: %s: got %d %s, want %d", user, target, w.Code, w.Body, want)
				}
			}
		}
	})
}

func TestOnlySenderCanChangeItsRolloutHealthReports(t *testing.T) {
	t.Parallel()
	withACLFixture(t, func(t *testing.T, c *aclFixture) {
		c.beginRollout("sale")
		direct, relayed := c.connect()
		web, db := direct.Tier(), relayed.Tier()
		owner, other := c.goClient(web, asReader.caller()), c.goClient(db, asReader.caller())
		host := stage.ReportPath("sale", "web-1", stage.Uses)
		c.must(owner(createOp(host, "{}")))
		c.must(owner(createOp(host+",live.1", `{"uses":[0]}`)))
		c.must(owner(setOp(host+",live.1", `{"uses":[0]}`)))
		c.must(other(createOp(stage.ReportPath("sale", "db-1", stage.Uses), "{}")))
		for name, submit := range map[string]submitFunc{
			"another agent":      other,
			"an agent as Anyone": c.goClient(db, []tiers.Identity{tiers.Anyone}),
			"a ZooKeeper client": c.zkClient(c.node.Tier(), c.node.Sessions(), asReader),
		} {
			for _, op := range []tiers.Op{
				createOp(host+",bad", "x"), setOp(host+",live.1", "{}"), deleteOp(host + ",live.1"),
			} {
				if err := submit(op); !errors.Is(err, tiers.ErrNoAuth) {
					t.Errorf("%s: %v %s: got %v, want ErrNoAuth", name, op.Kind, op.Path, err)
				}
			}
		}
	})
}

func TestRolloutOfProtectedValueCompletesThroughAgents(t *testing.T) {
	t.Parallel()
	withACLFixture(t, func(t *testing.T, c *aclFixture) {
		direct, relayed := c.connect()
		r := c.newRelease("sale")
		canary, err := config.Bind(t.Context(), config.On(relayed, config.Host{Name: "db-1"}),
			"/config/sale", config.YAML, config.WithIdentity[map[string]int](asReader.digest()))
		c.must(err)
		defer canary.Close()
		_, err = rollout.Begin(t.Context(), direct, r,
			rollout.How{For: 5 * time.Second, Stages: []rollout.Stage{{Percent: 50}}})
		c.must(err)
		for record, err := range rollout.Follow(t.Context(), direct, "sale") {
			if err != nil || record.State == rollout.Paused || record.State == rollout.Back {
				t.Fatalf("not promoted: %s, %v", record.Why, err)
			}
		}
	})
}

func TestMembersValidateStagedData(t *testing.T) {
	t.Parallel()
	withACLFixture(t, func(t *testing.T, c *aclFixture) {
		_, err := rules.Set(t.Context(), c.node, "/config",
			rules.Rule{Checks: []rules.Check{{CEL: "value.max < 10"}}})
		c.must(err)
		c.beginRollout("sale")
		for _, op := range []tiers.Op{
			createOp(stage.ValuePath("sale", "/config/new"), "max: 50"),
			createOp(stage.ValuePath("other", "/config/sale"), ""),
			setOp(stage.PlanPath, `{"releases":[{"name":"sale","has":5}]}`),
		} {
			if err := c.goClient(c.node.Tier(), super)(op); !errors.Is(err, tiers.ErrBadValue) {
				t.Errorf("%s: got %v, want ErrBadValue", op.Path, err)
			}
		}
	})
}

// Release 0.2.0 let any client store such records.
func TestListingsTolerateMalformedRecords(t *testing.T) {
	t.Parallel()
	withACLFixture(t, func(t *testing.T, c *aclFixture) {
		ctx, unchecked := t.Context(), tiers.As(c.node.member().strong, super...)
		c.beginRollout("sale")
		c.must(limits.Set(ctx, c.node, limits.Limit{Tag: "batch", Rate: 5}))
		private := []tiers.ACL{{Perms: tiers.PermAll, Who: asAdmin.digest()}}
		for _, dir := range []string{"rules", "limits", "releases", "rollouts"} {
			dir = tiers.OwnPath + "/" + dir
			c.must(recipesteps.Ensure(ctx, unchecked, dir+"/%2Fconfig", []byte("{"), tiers.OpenACL))
			c.must(recipesteps.Ensure(ctx, unchecked, dir+"/%2Fconfig/child", nil, tiers.OpenACL))
			c.must(recipesteps.Ensure(ctx, unchecked, dir+"/private", []byte("{}"), private))
		}
		c.seed(createOp(tiers.OwnPath+"/limits/misnamed", `{"tag":"shop","rate":1}`))
		if all, err := limits.List(ctx, c.node); err != nil || len(all) != 1 {
			t.Errorf("limits.List = %v, %v, want 1 limit", all, err)
		}
		if all, err := configrelease.Log(ctx, c.node); err != nil || len(all) != 0 {
			t.Errorf("release Log = %v, %v, want none", all, err)
		}
		if all, err := rollout.List(ctx, c.node); err != nil || len(all) != 1 {
			t.Errorf("rollout.List = %v, %v, want 1 rollout", all, err)
		}
		if all, err := rules.List(ctx, c.node); err != nil || len(all) != 1 || !all[0].Malformed {
			t.Errorf("rules.List = %v, %v, want 1 malformed rule", all, err)
		}
		if err := rules.CheckValue(ctx, c.node, "/config", nil); !errors.Is(err, tiers.ErrBadValue) {
			t.Errorf("value under a malformed rule: got %v, want ErrBadValue", err)
		}
		c.must(rules.Remove(ctx, c.node, "/config"))
	})
}
