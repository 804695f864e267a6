package server

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/tiers"
)

func TestMetricsCountProtectedServicesWithoutNamingThem(t *testing.T) {
	private := []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "x509", ID: "CN=a"}}}
	for name, protect := range map[string][]string{
		"all services":   {"/services", "/services/secret-web", "/services/secret-db"},
		"each service":   {"/services/secret-web", "/services/secret-db"},
		"only the names": {"/services"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node := openNode(t, memberConfig(t))
			submit := func(session tiers.SessionID, op tiers.Op) {
				t.Helper()
				txn := tiers.Txn{Session: session, Ops: []tiers.Op{op}}
				if _, err := tiers.Do(t.Context(), tiers.As(node.Tier(), identity.Super()),
					txn); err != nil {
					t.Fatal(err)
				}
			}
			for _, path := range []string{"/services/secret-web", "/services/secret-db/secret:1"} {
				if _, err := data.Put(t.Context(), node, path, nil); err != nil {
					t.Fatal(err)
				}
			}
			for _, path := range protect {
				submit(0, tiers.Op{Kind: tiers.OpSetACL, Path: path, ACL: private,
					Version: tiers.AnyVersion})
			}
			srv := start(t, node, Config{AdminListen: "127.0.0.1:0"})
			url := "http://" + srv.Addrs().Admin.String() + "/metrics"
			await(t, url, `instances{service="\(protected\)",state="passing"} 1\n`)
			await(t, url, "strata_discovery_services 2\n")

			// The other service stays healthy.
			s, err := node.NewSession(t.Context(), 30*time.Second)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close(t.Context())
			submit(s.ID(), tiers.Op{Kind: tiers.OpCreate, Path: "/services/secret-web/secret:2",
				Mode: tiers.Ephemeral, ACL: private,
				Data: []byte(`{"addr":"secret:2","state":"critical"}`)})
			await(t, url, `instances{service="\(protected, failing\)",state="critical"} 1\n`+
				`.*instances{service="\(protected, failing\)",state="passing"} 0\n`)

			resp, err := http.Get(url)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			body, _ := io.ReadAll(resp.Body)
			if strings.Contains(string(body), "secret:") ||
				protect[0] == "/services" && strings.Contains(string(body), "secret") {
				t.Errorf("the metrics contain a protected name:\n%s", body)
			}
		})
	}
}
