package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/admin/stacks"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/retry"
)

// Debug is the response of /v1/debug: a diagnostic snapshot of the process. Fields may be added.
type Debug struct {
	Time  time.Time `json:"time"`
	Hangs []string  `json:"hangs"` // see Status.Hangs
	*stacks.Picture
	Disk   *Disk  `json:"disk,omitempty"` // nil if the state of the disk is unknown
	Memory Memory `json:"memory"`
	// Log holds the most recent log messages, oldest first.
	Log []string `json:"log"`
}

// Disk describes the disk that holds a member's data directory.
type Disk struct {
	Dir     string `json:"dir"`
	Trouble string `json:"trouble,omitempty"` // the current disk problem, if any
	Free    uint64 `json:"free_bytes"`        // free space, or 0 if unknown
	Fsyncs  int64  `json:"fsyncs"`            // number of fsyncs since startup
	MeanMS  Millis `json:"fsync_mean_ms"`
	MaxMS   Millis `json:"fsync_max_ms"`
	// RecentMS is a moving average of the latency of recent fsyncs, in milliseconds.
	RecentMS Millis `json:"fsync_recent_ms"`
	// Reserve is the disk space, in bytes, that the member keeps free. If it is 0, the free space
	// may not have been measured.
	Reserve uint64 `json:"reserve_bytes"`
	// Histogram is the distribution of fsync latencies, for /metrics. It may be nil.
	Histogram *Histogram `json:"-"`
}

// Memory is the Go runtime's memory usage, in bytes.
type Memory struct {
	Heap  uint64 `json:"heap_bytes"`   // heap memory in use
	Taken uint64 `json:"system_bytes"` // memory obtained from the OS and not released
	// Limit is the value of GOMEMLIMIT, or 0 if there is no limit.
	Limit int64 `json:"limit_bytes,omitempty"`
}

// Millis is a duration that is encoded in JSON as a number of milliseconds.
type Millis time.Duration

// MarshalJSON implements json.Marshaler.
func (m Millis) MarshalJSON() ([]byte, error) {
	return strconv.AppendFloat(nil, time.Duration(m).Seconds()*1000, 'f', 3, 64), nil
}

// UnmarshalJSON implements json.Unmarshaler.
func (m *Millis) UnmarshalJSON(b []byte) error {
	ms, err := strconv.ParseFloat(string(b), 64)
	*m = Millis(ms * float64(time.Millisecond))
	return err
}

func (h *handler) debug(w http.ResponseWriter, _ *http.Request) {
	s := h.monitor.currentStatus()
	d := Debug{
		Time: time.Now(), Hangs: append([]string{}, s.Hangs...), Picture: h.monitor.goroutineDump(),
		Memory: memory(), Log: h.cfg.Log.Lines(),
	}
	if disk, hangs := h.monitor.disk.get(); hangs == 0 {
		d.Disk = disk
	}
	httpjson.WriteIndented(w, &d)
}

func memory() Memory {
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	m := Memory{Heap: s.HeapInuse, Taken: s.Sys - s.HeapReleased}
	if limit := debug.SetMemoryLimit(-1); limit < 1<<62 { // -1 reads the limit without changing it
		m.Limit = limit
	}
	return m
}

const (
	maxProfileSeconds = 300 // longest duration of a timed profile
	// contention is the sampling rate of mutex profiles: one in this many events is recorded.
	contention = 100
)

// profileList serves the list of available runtime profiles.
func (h *handler) profileList(w http.ResponseWriter, _ *http.Request) {
	text := "profile?seconds=30  CPU profile\ntrace?seconds=1  Go execution trace\n"
	for _, p := range pprof.Profiles() {
		text += fmt.Sprintf("%s  %d\n", p.Name(), p.Count())
	}
	httpjson.Text(w, http.StatusOK, text+"\nPass a profile's URL to go tool pprof, or a downloaded trace to go tool trace. Add ?debug=1 for text output.\nThe block and mutex profiles require ?seconds=N and sample only during that time.")
}

// profile serves /debug/pprof/NAME. It avoids net/http/pprof, because importing that package would
// expose the profiles without authentication on the application's default mux.
func (h *handler) profile(w http.ResponseWriter, r *http.Request) {
	name, q := r.PathValue("name"), r.URL.Query()
	seconds, err := strconv.Atoi(cmp.Or(q.Get("seconds"), "0"))
	if err != nil || seconds < 0 || seconds > maxProfileSeconds {
		httpjson.Text(w, http.StatusBadRequest, fmt.Sprintf(
			"invalid seconds parameter: want a number from 0 to %d",
			maxProfileSeconds))
		return
	}
	level, err := strconv.Atoi(cmp.Or(q.Get("debug"), "0"))
	p := pprof.Lookup(name)
	switch {
	case err != nil:
		httpjson.Text(w, http.StatusBadRequest, "invalid debug parameter: want 0, 1 or 2")
		return
	case name == "profile" || name == "trace":
		h.recordProfile(w, r, name, seconds)
		return
	case p == nil:
		httpjson.Text(w, http.StatusNotFound, "unknown profile: see /debug/pprof/ for a list")
		return
	}
	if name == "heap" && q.Get("gc") != "" {
		runtime.GC()
	}
	if (name == "mutex" || name == "block") && seconds > 0 &&
		!h.sampleContention(r.Context(), name, seconds) {
		httpjson.Text(w, http.StatusConflict, "another profile is already being recorded")
		return
	}
	h.profileHeader(w, name, level > 0)
	if err := p.WriteTo(w, level); err != nil {
		h.cfg.Logger.Debug("failed to send a profile", "profile", name, "error", err)
	}
}

// sampleContention enables mutex or block profiling for the given time. It returns false if another
// request is already sampling.
func (h *handler) sampleContention(ctx context.Context, name string, seconds int) bool {
	if !h.monitor.measuring.TryLock() {
		return false
	}
	defer h.monitor.measuring.Unlock()
	if name == "mutex" {
		before := runtime.SetMutexProfileFraction(contention)
		defer runtime.SetMutexProfileFraction(before)
	} else {
		runtime.SetBlockProfileRate(int(time.Millisecond / contention))
		defer runtime.SetBlockProfileRate(0)
	}
	// a client disconnect ends sampling early
	_ = retry.Sleep(ctx, time.Duration(seconds)*time.Second)
	return true
}

// recordProfile records a CPU profile or an execution trace and streams it to the client.
func (h *handler) recordProfile(w http.ResponseWriter, r *http.Request, name string, seconds int) {
	start, stop := pprof.StartCPUProfile, pprof.StopCPUProfile
	seconds = cmp.Or(seconds, 30)
	if name == "trace" {
		start, stop = trace.Start, trace.Stop
		if r.URL.Query().Get("seconds") == "" {
			seconds = 1
		}
	}
	h.profileHeader(w, name, false)
	if err := start(w); err != nil {
		w.Header().Del("Content-Disposition")
		httpjson.Text(w, http.StatusConflict, "profiling is already in progress: "+err.Error())
		return
	}
	_ = retry.Sleep(r.Context(), time.Duration(seconds)*time.Second) // ends early on a disconnect
	stop()
}

func (h *handler) profileHeader(w http.ResponseWriter, name string, text bool) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if text {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", `attachment; filename="`+strings.ToLower(name)+`"`)
}
