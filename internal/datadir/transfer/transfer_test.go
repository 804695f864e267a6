package transfer

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
)

// All servers of a migration must write the same snapshot, which includes the settings.
func TestImportedDirectoryHasStableSettingsAndCanBeExported(t *testing.T) {
	dir, importer := t.TempDir(), NewImporter()
	importer.Put("/", &migration.Znode{ACL: tiers.OpenACL})
	cluster := &migration.Cluster{
		Key: make([]byte, 32), Zxid: 1 << 32, Time: time.Unix(1, 0),
		Members: []migration.Member{{Name: "one", Address: "127.0.0.1:7400", Voter: true}},
		State:   migration.State{Phase: migration.Reversible},
		Tick:    time.Second, MinSessionTimeout: 2 * time.Second, MaxSessionTimeout: time.Minute,
	}
	if err := importer.Write(dir, "one", cluster, nil); err != nil {
		t.Fatal(err)
	}
	x, err := ExportDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	const want = `{"revision":1,"since":"1970-01-01T00:00:01Z","routes":[{"prefix":"/","tier":"strong"}],` +
		`"tick":"1s","min_session_timeout":"2s","max_session_timeout":"1m0s",` +
		`"migration":{"phase":"reversible"},"safe_defaults":true}`
	if string(x.Settings) != want {
		t.Errorf("settings = %s, want %s", x.Settings, want)
	}
	if x.State != cluster.State || len(x.Unreplicated) != 0 {
		t.Errorf("export has state %+v and unreplicated routes %q, want %+v and none",
			x.State, x.Unreplicated, cluster.State)
	}
}

func TestExportWithoutSettingsAssumesDefaultRoutes(t *testing.T) {
	x, err := withSettings(new(migration.Export))
	if err != nil || !slices.Equal(x.Unreplicated, []string{"/services"}) {
		t.Errorf("withSettings = %+v, %v, want the unreplicated route /services", x, err)
	}
}
