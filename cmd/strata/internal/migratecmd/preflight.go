package migratecmd

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/cutover"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/internal/zkdata"
)

// electionTime is the time allowed for Strata's first leader election when estimating the downtime
// of a cutover.
const electionTime = 600 * time.Millisecond

// checkUnchanged returns an error message if the ensemble's configuration has changed since "strata
// migrate run" started, and otherwise "".
func (h *host) checkUnchanged() string {
	now, err := settings.ReadZooKeeper(h.config)
	switch {
	case err != nil:
		return err.Error()
	case !reflect.DeepEqual(now.Servers, h.zoo.Servers):
		return `the ensemble was reconfigured: restart "strata migrate run" on all servers`
	}
	return ""
}

func (h *host) Preflight(_ context.Context, current *cutover.Plan) (r cutover.Report) {
	if current.System == cutover.Strata {
		h.checkRollback(&r)
		return r
	}
	h.checkSettings(&r)
	for _, d := range append(h.dirs(cutover.ZooKeeper), h.dirs(cutover.Strata)...) {
		if err := d.Probe(); err != nil {
			r.Problems = append(r.Problems, fmt.Sprintf("cannot fence %s: %v", d, err))
		}
	}
	if d := h.dirs(cutover.Strata)[0]; d.InUse() {
		r.Problems = append(r.Problems, fmt.Sprintf("%s exists: remove it, or set --data-dir to a "+
			"path that does not exist", d))
	}
	if err := h.checkData(&r); err != nil {
		r.Problems = append(r.Problems, err.Error())
	}
	return r
}

func (h *host) checkRollback(r *cutover.Report) {
	node := h.node.Load()
	if node == nil {
		r.Warnings = append(r.Warnings, "the member is not running")
		return
	}
	s := node.Status()
	if !s.Ready {
		r.Warnings = append(r.Warnings, "the member is not ready: "+s.Reason)
		return
	}
	var voters []string
	for _, m := range s.Members {
		if m.Role == string(coord.Voter) {
			voters = append(voters, m.Name)
		}
	}
	r.Znodes, r.Sessions = s.Tree.Znodes, s.Tree.Sessions
	r.Problems = h.rollbackProblems(migration.Phase(s.Migration), voters)
	if s.Agents > 0 {
		r.Warnings = append(r.Warnings, fmt.Sprintf("%d Strata agents are connected, and cannot "+
			"use ZooKeeper after a rollback", s.Agents))
	}
}

// withoutHonoredKeys removes dataLogDir and peerType from the warning about ignored zoo.cfg keys,
// because a migration handles both: it reads dataLogDir and locks ZooKeeper out of it, and turns an
// observer into a replica.
func withoutHonoredKeys(notes []string) (kept []string) {
	for _, note := range notes {
		if list, ok := strings.CutPrefix(note, settings.IgnoredKeysNote); ok {
			keys := slices.DeleteFunc(strings.Fields(list), func(key string) bool {
				return key == "dataLogDir" || key == "peerType"
			})
			if len(keys) == 0 {
				continue
			}
			note = settings.IgnoredKeysNote + strings.Join(keys, " ")
		}
		kept = append(kept, note)
	}
	return kept
}

// hasCredentials reports whether the member can authenticate clients with the scheme.
func (h *host) hasCredentials(scheme string) bool {
	return scheme == "sasl" && h.hasSASL ||
		scheme == "x509" && h.member.MemberServerConfig().ZK.CertFile != ""
}

// checkSettings reports the settings that Strata does not support, and credentials to convert.
func (h *host) checkSettings(r *cutover.Report) {
	shared := h.sharedSettings()
	r.Settings = fmt.Sprintf("tickTime %v, session timeouts from %v to %v, extendedTypesEnabled "+
		"%v and members %v", shared.tick, shared.shortest, shared.longest, shared.ttls, h.members)
	r.Warnings = withoutHonoredKeys(h.member.Notes)
	if changed := h.checkUnchanged(); changed != "" {
		r.Problems = append(r.Problems, changed)
	}
	for _, key := range slices.Sorted(maps.Keys(h.zoo.Keys)) {
		value := strings.ToLower(h.zoo.Keys[key])
		switch {
		case strings.HasPrefix(key, "group."), strings.HasPrefix(key, "weight."), key == "oraclePath":
			r.Problems = append(r.Problems, key+": only majority quorums are supported")
		case key == "skipACL" && (value == "yes" || value == "true"):
			r.Problems = append(r.Problems, key+": Strata always enforces ACLs")
		case key == "localSessionsEnabled" && value == "true":
			r.Warnings = append(r.Warnings, key+": local sessions are not on disk, and will expire")
		case key == "readonlymode.enabled" && value == "true":
			r.Warnings = append(r.Warnings, key+": a server that misses the cutover can serve old data")
		case key == "jaasLoginRenew" && h.hasSASL:
		case strings.HasSuffix(value, ".saslauthenticationprovider") && h.hasCredentials("sasl"):
		case strings.HasSuffix(value, ".x509authenticationprovider") && h.hasCredentials("x509"):
		case strings.HasPrefix(key, "authProvider."), key == "jaasLoginRenew":
			r.Warnings = append(r.Warnings, key+": credentials are not migrated: convert JAAS "+
				"users and key stores, and pass them to \"strata migrate run\"")
		case key == "sslQuorum" && value == "true", key == "quorum.auth.enableSasl" && value == "true":
			r.Warnings = append(r.Warnings, key+": members authenticate with the cluster key; "+
				"for TLS between them, set --member-tls-cert")
		}
	}
}

// checkData test-converts the running ZooKeeper server's files and adds the findings to r. It keeps
// the converted data in h.preload, to speed up the cutover.
func (h *host) checkData(r *cutover.Report) error {
	data, logs := h.zooDirs()
	h.preload = nil
	d := zkdata.Dirs{Snapshots: string(data), Logs: string(logs), Live: true}
	server, err := zkdata.Load(d)
	if err != nil {
		return err
	}
	importer := coord.NewImporter()
	server.Convert(importer, server.NextZxid())
	start := time.Now()
	if err := importer.Verify(server.Sessions); err != nil {
		return fmt.Errorf("%s: %w", data, err)
	}
	// Double the measured time to estimate the downtime: a cutover writes the snapshot and then
	// loads it, whereas Verify does both concurrently.
	r.Pause = (2*time.Since(start) + electionTime).Round(100 * time.Millisecond)
	h.preload = &preload{server, importer}
	r.Znodes, r.Sessions = server.Znodes(), len(server.Sessions)
	if r.Sessions > 0 {
		r.ShortestTimeout = slices.Min(slices.Collect(maps.Values(server.Sessions)))
		if r.Pause > r.ShortestTimeout/3 {
			r.Warnings = append(r.Warnings, "the estimated pause exceeds a third of the shortest "+
				"session timeout, so clients may give up their sessions")
		}
	}
	for _, scheme := range server.Schemes() {
		switch scheme {
		case "world", "digest", "ip":
		case "sasl", "x509":
			if h.hasCredentials(scheme) {
				continue
			}
			r.Warnings = append(r.Warnings, fmt.Sprintf("ACLs use the scheme %s: convert its "+
				"credentials, and pass them to \"strata migrate run\"", scheme))
		default:
			r.Warnings = append(r.Warnings, fmt.Sprintf("ACLs use the scheme %.40q, with which "+
				"no client can authenticate to Strata", scheme))
		}
	}
	return nil
}
