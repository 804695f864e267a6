package discoveryhttp_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers"
)

const tenMinutes = `{"ttl": "10m"}`

func storedIn(dir string) discoveryhttp.Config {
	return discoveryhttp.Config{Storage: discoveryhttp.Storage{Dir: dir}.WithClock("first", 0)}
}

// crashImage returns a copy of dir, as a process that is killed now would leave it.
func crashImage(t *testing.T, dir string) string {
	t.Helper()
	synctest.Wait() // for the saves in the background
	image := t.TempDir()
	if err := os.CopyFS(image, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return image
}

func recordFiles(t *testing.T, dir string) []string {
	t.Helper()
	synctest.Wait()
	files, err := filepath.Glob(filepath.Join(dir, "*.instance"))
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// wantRegistered checks the znodes of the service api, in the notation of formatService.
func (f *frontend) wantRegistered(want string) {
	f.t.Helper()
	w, err := discovery.Follow(f.t.Context(), f, "/services/api")
	if err != nil {
		f.t.Fatal(err)
	}
	defer w.Close()
	znodes := discovery.NewSet(w.Instances()) // without retained instances
	if got := formatService((servicejson.View{Service: "api"}).Snapshot(znodes)); got != want {
		f.t.Errorf("registered: %q, want %q", got, want)
	}
}

func TestRestartKeepsRemainingTTL(t *testing.T) {
	for _, downtime := range []time.Duration{time.Second, 2 * time.Minute} {
		for _, signal := range []string{"SIGTERM", "SIGKILL"} {
			t.Run(fmt.Sprint(signal, downtime), func(t *testing.T) {
				withCluster(t, func(t *testing.T, c *cluster) {
					other, stopOther := c.frontend(t, discoveryhttp.Config{})
					defer stopOther()
					other.wantResponse(201, "", "PUT", api+"/z:1", `{"ttl": "1h"}`)
					dir := t.TempDir()
					f, stop := c.frontend(t, storedIn(dir))
					f.wantResponse(201, "", "PUT", api+"/a:1", `{"ttl": "5m", "zone": "b"}`)
					f.wantResponse(201, "", "PUT", api+"/b:1", tenMinutes)
					f.wantResponse(201, "", "PUT", api+"/deleted:1", tenMinutes)
					f.wantResponse(201, "", "PUT", api+"/expired:1", `{"ttl": "1m"}`)
					advance(4 * time.Minute)
					f.wantResponse(200, "", "PUT", api+"/a:1",
						`{"ttl": "5m", "zone": "b", "load": 0.5}`)
					f.wantResponse(200, "", "PUT", api+"/b:1", `{"ttl": "10m", "state": "starting"}`)
					f.wantResponse(201, "", "PUT", api+"/short:1", `{"ttl": "1s"}`)
					f.wantResponse(204, "", "DELETE", api+"/deleted:1", "")
					if signal == "SIGKILL" {
						dir = crashImage(t, dir)
					} else {
						f.Drain(t.Context())
						f.wantRegistered("a:1=draining b:1=starting short:1=draining z:1")
					}
					stop()
					advance(downtime)
					f, stop = c.frontend(t, storedIn(dir))
					defer stop()
					advance(2 * time.Second)
					f.wantRegistered("a:1 b:1=starting z:1")
					f.wantResponse(200, `"zone":"b","load":0.5`, "GET", api+"/a:1", "")
					advance(5*time.Minute - downtime - 3*time.Second)
					f.wantRegistered("a:1 b:1=starting z:1")
					advance(2 * time.Second)
					f.wantRegistered("b:1=starting z:1")
					if files := recordFiles(t, dir); len(files) != 1 {
						t.Errorf("record files: %v, want one", files)
					}
				})
			})
		}
	}
}

func TestRenewalDoesNotReplaceRegistrationFile(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		dir := t.TempDir()
		f, stop := c.frontend(t, storedIn(dir))
		defer stop()
		f.wantResponse(201, "", "PUT", api+"/a:1", "")
		file := recordFiles(t, dir)[0]
		link := filepath.Join(t.TempDir(), "link")
		if err := os.Link(file, link); err != nil {
			t.Fatal(err)
		}
		f.wantResponse(204, "", "PUT", api+"/a:1", "")
		f.wantResponse(200, "", "PUT", api+"/a:1", `{"load": 0.123456789}`)
		synctest.Wait()
		before, _ := os.Stat(link)
		if after, err := os.Stat(file); err != nil || !os.SameFile(before, after) {
			t.Errorf("a renewal replaced the file (%v)", err)
		}
	})
}

func TestShutdownDoesNotDrainLastReadyInstance(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, storedIn(t.TempDir()))
		defer stop()
		f.wantResponse(201, "", "PUT", api+"/a:1", "")
		other, stopOther := c.frontend(t, storedIn(t.TempDir()))
		defer stopOther()
		other.wantResponse(201, "", "PUT", api+"/b:1", "")
		clustertest.Advance(time.Second) // until f has seen b:1
		f.Drain(t.Context())
		other.Drain(t.Context())
		f.wantRegistered("a:1=draining b:1")
	})
}

// Two HTTP servers shut down concurrently, each with one instance of a service. The server that
// stores its registrations undoes its drain, so that one instance stays ready.
func TestDrainIsUndoneIfOtherInstancesStopToo(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, storedIn(t.TempDir()))
		defer stop()
		f.wantResponse(201, "", "PUT", api+"/a:1", "")
		other, stopOther := c.frontend(t, discoveryhttp.Config{})
		defer stopOther()
		other.wantResponse(201, "", "PUT", api+"/b:1", "")
		clustertest.Advance(time.Second) // until f has seen b:1
		time.AfterFunc(time.Millisecond, func() { other.Drain(t.Context()) })
		f.Drain(t.Context())
		f.wantRegistered("a:1 b:1=draining")
	})
}

func TestRestartDoesNotRestoreInstancesRenewedOrDeletedElsewhere(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		other, stopOther := c.frontend(t, discoveryhttp.Config{})
		defer stopOther()
		dir := t.TempDir()
		f, stop := c.frontend(t, storedIn(dir))
		f.wantResponse(201, "", "PUT", api+"/moved:1", tenMinutes)
		f.wantResponse(201, "", "PUT", api+"/deleted:1", tenMinutes)
		other.wantResponse(204, "", "DELETE", api+"/deleted:1", "")
		dir = crashImage(t, dir)
		stop()
		const moved = `{"ttl": "1h", "state": "warning"}`
		other.wantResponse(201, "", "PUT", api+"/moved:1", moved)
		_, stop = c.frontend(t, storedIn(dir))
		defer stop()
		advance(5 * time.Second)
		other.wantRegistered("moved:1=warning")
		other.wantResponse(204, "", "PUT", api+"/moved:1", moved) // 201 would be a takeover
		if files := recordFiles(t, dir); len(files) > 0 {
			t.Errorf("record files: %v, want none", files)
		}
	})
}

func TestRegistrationsSurviveFrontendRestartDuringOutage(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		dir := t.TempDir()
		f, stop := c.frontend(t, storedIn(dir))
		const minute = `{"ttl": "1m"}`
		f.wantResponse(201, "", "PUT", api+"/kept:1", tenMinutes)
		f.wantResponse(201, "", "PUT", api+"/deleted:1", tenMinutes)
		f.wantResponse(201, "", "PUT", api+"/expired:1", minute)
		f.wantResponse(201, "", "PUT", api+"/renewed:1", minute)
		stop()
		c.SetUnavailable(tiers.ErrUnavailable)
		f, stop = c.frontend(t, storedIn(dir))
		advance(40 * time.Second)
		f.wantResponse(503, "", "PUT", api+"/renewed:1", tenMinutes)
		f.wantResponse(409, "", "PUT", api+"/kept:1", `{"address": "b:1"}`)
		f.wantResponse(503, "as soon as", "DELETE", api+"/deleted:1", "")
		stop()
		f, stop = c.frontend(t, storedIn(dir))
		defer stop()
		advance(25 * time.Second)
		c.SetUnavailable(nil)
		advance(40 * time.Second) // the first session expires
		f.wantRegistered("kept:1 renewed:1")
	})
}

func TestClockChangeDoesNotExtendRestoredRegistration(t *testing.T) {
	for _, x := range []struct {
		boot string
		skew time.Duration
		want string
	}{
		{"first", time.Hour, "a:1"}, {"first", -time.Hour, "a:1"},
		{"second", 0, "a:1"}, {"second", time.Hour, ""}, {"second", -time.Hour, ""},
	} {
		t.Run(fmt.Sprint(x.boot, x.skew), func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				cfg := storedIn(t.TempDir())
				f, stop := c.frontend(t, cfg)
				f.wantResponse(201, "", "PUT", api+"/a:1", `{"ttl": "2m"}`)
				stop()
				advance(time.Minute)
				cfg.Storage = cfg.Storage.WithClock(x.boot, x.skew)
				f, stop = c.frontend(t, cfg)
				defer stop()
				advance(59 * time.Second)
				f.wantRegistered(x.want)
				advance(2 * time.Second)
				f.wantRegistered("")
			})
		})
	}
}

func TestRestoreDiscardsCorruptFiles(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		dir := t.TempDir()
		f, stop := c.frontend(t, storedIn(dir))
		for _, id := range []string{"flipped:1", "intact:1", "truncated:1"} {
			r := httptest.NewRequestWithContext(t.Context(), "PUT", api+"/"+id,
				strings.NewReader(tenMinutes))
			r.SetBasicAuth("ann", "secret")
			f.ServeHTTP(httptest.NewRecorder(), r)
		}
		stop()
		for _, file := range recordFiles(t, dir) {
			data, err := os.ReadFile(file)
			switch {
			case bytes.Contains(data, []byte("secret")), bytes.Contains(data, []byte("Basic")):
				t.Errorf("credentials are stored: %s", data)
			case bytes.Contains(data, []byte("flipped")):
				data = bytes.Replace(data, []byte("10m"), []byte("11m"), 1)
			case bytes.Contains(data, []byte("truncated")):
				data = data[:len(data)-10]
			}
			if err := errors.Join(err, os.WriteFile(file, data, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		advance(time.Minute)
		var log bytes.Buffer
		cfg := storedIn(dir)
		cfg.Storage.Logger = slog.New(slog.NewTextHandler(&log, nil))
		f, stop = c.frontend(t, cfg)
		advance(2 * time.Second)
		f.wantRegistered("intact:1")
		stop()
		if strings.Count(log.String(), "checksum mismatch") != 2 || len(recordFiles(t, dir)) != 1 {
			t.Errorf("files: %v; log: %s", recordFiles(t, dir), &log)
		}
	})
}

func TestUnwritableStorageIsRetried(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		dir := filepath.Join(t.TempDir(), "registrations")
		if err := os.WriteFile(dir, nil, 0o600); err != nil { // unlike a mode, this also stops root
			t.Fatal(err)
		}
		var log bytes.Buffer
		cfg := storedIn(dir)
		cfg.Storage.Logger = slog.New(slog.NewTextHandler(&log, nil))
		f, stop := c.frontend(t, cfg)
		f.wantResponse(201, "", "PUT", api+"/a:1", tenMinutes)
		advance(10 * time.Second)
		if err := os.Remove(dir); err != nil {
			t.Fatal(err)
		}
		advance(2 * time.Second)
		image := crashImage(t, dir)
		stop()
		if strings.Count(log.String(), "cannot store") != 1 {
			t.Errorf("log: %s, want one warning", &log)
		}
		f, stop = c.frontend(t, storedIn(image))
		defer stop()
		advance(time.Minute)
		f.wantRegistered("a:1")
	})
}

// The new process starts with the same storage directory before the old one exits.
func TestRegistrationsSurviveOverlapOfOldAndNewProcess(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		dir := t.TempDir()
		old, stopOld := c.frontend(t, storedIn(dir))
		old.wantResponse(201, "", "PUT", api+"/a:1", tenMinutes)
		old.wantResponse(201, "", "PUT", api+"/deleted:1", tenMinutes)
		f, stop := c.frontend(t, storedIn(dir))
		f.wantResponse(201, "", "PUT", api+"/b:1", tenMinutes)
		advance(5 * time.Second)
		old.wantResponse(204, "", "PUT", api+"/a:1", tenMinutes)
		f.wantResponse(204, "", "DELETE", api+"/deleted:1", "")
		stopOld()
		advance(time.Minute)
		f.wantRegistered("a:1 b:1")
		stop()
		f, stop = c.frontend(t, storedIn(dir))
		defer stop()
		advance(time.Minute)
		f.wantRegistered("a:1 b:1")
	})
}
