package migratecmd

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/internal/cutover"
)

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

// checkSchemes reports the ACL schemes in ZooKeeper's data with which no client could authenticate.
func (h *host) checkSchemes(r *cutover.Report, schemes []string) {
	for _, scheme := range schemes {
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
}
