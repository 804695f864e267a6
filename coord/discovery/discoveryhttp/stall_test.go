package discoveryhttp_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// disk can stall, be slow, or fail its syncs.
type disk struct {
	resumed atomic.Pointer[chan struct{}] // nil unless the disk is stalled
	delay   atomic.Int64                  // of each access, in nanoseconds
	broken  atomic.Bool
	used    atomic.Int64 // the number of accesses
}

func (d *disk) access() error {
	d.used.Add(1)
	if resumed := d.resumed.Load(); resumed != nil {
		<-*resumed
	}
	time.Sleep(time.Duration(d.delay.Load()))
	if d.broken.Load() {
		return errors.New("input/output error")
	}
	return nil
}

func (d *disk) stall()  { d.resumed.Store(new(make(chan struct{}))) }
func (d *disk) resume() { close(*d.resumed.Swap(nil)) }

func (d *disk) config(dir string) discoveryhttp.Config {
	return discoveryhttp.Config{Storage: storedIn(dir).Storage.WithDisk(d.access)}
}

// wantWait checks that f waits for the given time, apart from its work in the cluster.
func wantWait(t *testing.T, what string, want time.Duration, f func()) {
	t.Helper()
	const clusterTime = 300 * time.Millisecond
	start := time.Now()
	f()
	if took := time.Since(start); took < want || took > want+clusterTime {
		t.Errorf("%s took %v, want %v", what, took, want)
	}
}

// wantRestored checks the instances that a process restores from dir, once no other one lists them.
func (c *cluster) wantRestored(t *testing.T, dir, want string) {
	t.Helper()
	advance(time.Minute)
	f, stop := c.frontend(t, storedIn(dir))
	defer stop()
	advance(2 * time.Second)
	f.wantRegistered(want)
}

func TestRegistrationsDoNotWaitForStalledDisk(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		var log bytes.Buffer
		d, dir := new(disk), t.TempDir()
		cfg := d.config(dir)
		cfg.Storage.Logger = slog.New(slog.NewTextHandler(&log, nil))
		f, stop := c.frontend(t, cfg)
		f.wantResponse(201, "", "PUT", api+"/renewed:1", `{"ttl": "9s"}`)
		f.wantResponse(201, "", "PUT", api+"/stored:1", tenMinutes)
		advance(time.Second)

		d.stall()
		for _, id := range []string{"saving:1", "queued:1", "new:1"} {
			wantWait(t, "PUT of "+id, 0, func() { f.wantResponse(201, "", "PUT", api+"/"+id, tenMinutes) })
			advance(time.Millisecond)
		}
		f.wantResponse(201, "", "PUT", api+"/expired:1", `{"ttl": "2s"}`)
		wantWait(t, "a DELETE", time.Second, func() {
			f.wantResponse(204, "", "DELETE", api+"/stored:1", "")
		})
		f.wantResponse(204, "", "DELETE", api+"/saving:1", "")
		f.wantResponse(204, "", "DELETE", api+"/queued:1", "")
		for range 10 {
			wantWait(t, "a renewal", 0, func() { f.wantResponse(204, "", "PUT", api+"/renewed:1", `{"ttl": "9s"}`) })
			advance(2 * time.Second)
		}
		f.wantResponse(200, "", "PUT", api+"/renewed:1", `{"ttl": "10m", "state": "warning"}`)
		f.wantRegistered("new:1 renewed:1=warning")

		d.resume()
		image := crashImage(t, dir)
		stop()
		if files := recordFiles(t, image); len(files) != 2 {
			t.Errorf("record files: %v, want two", files)
		}
		c.wantRestored(t, image, "new:1 renewed:1=warning")
		if !strings.Contains(log.String(), "the disk has not responded") {
			t.Errorf("log: %s, want a warning about the disk", &log)
		}
	})
}

func TestStartAndSessionWaitOneSecondForStalledDisk(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		d, dir := new(disk), t.TempDir()
		f, stop := c.frontend(t, storedIn(dir))
		for _, id := range []string{"changed:1", "deleted:1", "kept:1"} {
			f.wantResponse(201, "", "PUT", api+"/"+id, tenMinutes)
		}
		stop()

		d.stall()
		wantWait(t, "the start and the first PUT", time.Second, func() {
			f, stop = c.frontend(t, d.config(dir))
			f.wantResponse(201, "", "PUT", api+"/new:1", tenMinutes)
		})
		f.wantResponse(201, "", "PUT", api+"/changed:1", `{"ttl": "10m", "state": "warning"}`)
		f.wantResponse(204, "", "DELETE", api+"/deleted:1", "")
		d.resume()
		advance(time.Minute)
		const want = "changed:1=warning kept:1 new:1"
		f.wantRegistered(want)
		stop()
		c.wantRestored(t, dir, want)
	})
}

func TestNewSessionAndDeleteWaitForDisk(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		d, dir := new(disk), t.TempDir()
		f, stop := c.frontend(t, d.config(dir))
		defer stop()
		d.stall()
		wantWait(t, "the first PUT", time.Second, func() { f.wantResponse(201, "", "PUT", api+"/a:1", tenMinutes) })
		d.resume()
		advance(time.Second)

		delay := 600 * time.Millisecond
		d.delay.Store(int64(delay))
		if !(atomicfile.FS{}).SyncsDirs() {
			delay = 0 // a DELETE waits only for the sync of the directory
		}
		wantWait(t, "a DELETE after the stall", delay, func() { f.wantResponse(204, "", "DELETE", api+"/a:1", "") })
		d.delay.Store(0)
	})
}

func TestStopLeavesQueueToStalledWriter(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		d, dir := new(disk), t.TempDir()
		f, stop := c.frontend(t, d.config(dir))
		f.wantResponse(201, "", "PUT", api+"/deleted:1", tenMinutes)
		f.wantResponse(201, "", "PUT", api+"/deleted-later:1", tenMinutes)
		advance(time.Second)
		d.stall()
		f.wantResponse(201, "", "PUT", api+"/new:1", tenMinutes)
		f.wantResponse(204, "", "DELETE", api+"/deleted:1", "")
		wantWait(t, "the stop", time.Second, stop)

		f, stop = c.frontend(t, storedIn(dir)) // the directory is still locked
		defer stop()
		f.wantResponse(204, "", "DELETE", api+"/deleted-later:1", "")
		advance(time.Minute)
		f.wantRegistered("")
		d.resume()
		advance(3 * time.Second)
		f.wantRegistered("new:1")
		if files := recordFiles(t, dir); len(files) != 1 {
			t.Errorf("record files: %v, want one", files)
		}
	})
}

func TestDeleteOvertakesBacklogAndStopSavesIt(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const backlog, delay = 300, 25 * time.Millisecond // ten rounds of three accesses
		d, dir := new(disk), t.TempDir()
		f, stop := c.frontend(t, d.config(dir))
		f.wantResponse(201, "", "PUT", api+"/deleted:1", tenMinutes)
		advance(time.Second)
		d.stall()
		for i := range backlog {
			f.wantResponse(201, "", "PUT", fmt.Sprintf("/v1/services/s%d/a:1", i), tenMinutes)
		}
		d.delay.Store(int64(delay))
		d.resume()
		wantWait(t, "a DELETE", 0, func() { f.wantResponse(204, "", "DELETE", api+"/deleted:1", "") })
		if files := recordFiles(t, dir); len(files) > backlog/2 {
			t.Errorf("the DELETE has waited for %d of %d saves", len(files), backlog)
		}
		stop()
		if files := recordFiles(t, dir); len(files) != backlog {
			t.Errorf("%d record files after the stop, want %d", len(files), backlog)
		}
	})
}

func TestFailedSavesAreRetriedOncePerSecond(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		d, dir := new(disk), t.TempDir()
		f, stop := c.frontend(t, d.config(dir))
		d.broken.Store(true)
		f.wantResponse(201, "", "PUT", api+"/a:1", tenMinutes)
		f.wantResponse(201, "", "PUT", api+"/deleted:1", tenMinutes)
		f.wantResponse(204, "", "DELETE", api+"/deleted:1", "")
		advance(time.Second)
		const seconds, accessesPerRetry = 10, 3
		d.used.Store(0)
		advance(seconds * time.Second)
		if n := d.used.Load(); n > seconds*accessesPerRetry {
			t.Errorf("%d accesses to a broken disk in %d seconds, want one retry per second", n, seconds)
		}

		d.broken.Store(false)
		advance(2 * time.Second)
		image := crashImage(t, dir)
		stop()
		f, stop = c.frontend(t, storedIn(image)) // needs the saved session to take the znode over
		defer stop()
		advance(time.Minute)
		f.wantRegistered("a:1")
	})
}

func TestFailedSaveOfSessionIsRetried(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		d, dir := new(disk), t.TempDir()
		f, stop := c.frontend(t, d.config(dir))
		d.broken.Store(true)
		f.wantResponse(201, "", "PUT", api+"/a:1", tenMinutes)
		synctest.Wait()
		d.broken.Store(false)
		f.wantResponse(204, "", "PUT", api+"/a:1", tenMinutes) // saves the registration
		advance(2 * time.Second)
		image := crashImage(t, dir)
		stop()
		f, stop = c.frontend(t, storedIn(image)) // needs the saved session to take the znode over
		defer stop()
		advance(time.Minute)
		f.wantRegistered("a:1")
	})
}
