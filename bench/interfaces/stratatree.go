package interfaces

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	api "github.com/strata-coord/strata"
	"github.com/strata-coord/strata/bench/discovery/driver/burst"
	"github.com/strata-coord/strata/bench/discovery/driver/feature"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// keepLog implements feature.Client.KeepLog. It returns when node sees the log start or end.
func keepLog(ctx context.Context, node api.Client, server feature.API, size string) error {
	route := url.QueryEscape(feature.Logged + "=strong,changes=" + size)
	err := server.Call(http.MethodPost, "/v1/routes?set="+route, "", nil, "Strata-Confirm", "routes")
	if err != nil {
		return err
	}

	want := api.ErrCompacted // every log starts after the cursor 0
	if size == feature.NoLog {
		want = api.ErrNoChangeLog
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for {
		for _, err = range data.Changes(ctx, node, feature.Logged, 0) {
			break
		}
		if errors.Is(err, want) {
			return nil
		}
		if burst.Sleep(ctx, 10*time.Millisecond) != nil {
			return fmt.Errorf("changes=%s has not taken effect: %w", size, errors.Join(ctx.Err(), err))
		}
	}
}

// watchTree implements feature.Client.WatchTree.
func watchTree(server feature.API, dir string, report func(string)) error {
	body, err := server.Open(http.MethodGet, "/v1/tree/watch?path="+dir, "")
	if err != nil {
		return err
	}
	defer body.Close()
	complete := false
	for lines := json.NewDecoder(body); ; {
		var line struct{ Event, Value, Error string }
		switch err := lines.Decode(&line); {
		case err != nil:
			return err
		case line.Event == "error":
			return fmt.Errorf("watch %s: %s", dir, line.Error)
		case line.Event == "complete":
			complete = true
			report("started")
		case line.Event == "present" && complete:
			report(line.Value)
		}
	}
}

// swap implements feature.Client.Swap.
func swap(server feature.API, paths []string, value string, zxid int64) (int64, error) {
	var ops []object
	for _, path := range paths {
		ops = append(ops, object{"op": "put", "path": path, "value": value})
	}
	if zxid == 0 {
		ops[0]["if_missing"] = true
	} else {
		ops[0]["if_changed_zxid"] = tiers.Zxid(zxid).String()
	}

	var r struct {
		Results []struct {
			Zxid string `json:"changed_zxid"`
		}
	}
	if err := server.Call(http.MethodPost, "/v1/tree/txn", ops, &r); err != nil {
		return 0, err
	}
	if len(r.Results) != len(ops) {
		return 0, fmt.Errorf("a transaction of %d operations has %d results", len(ops), len(r.Results))
	}
	return strconv.ParseInt(r.Results[0].Zxid, 0, 64)
}
