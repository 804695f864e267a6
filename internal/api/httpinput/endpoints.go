package httpinput

import (
	"maps"
	"strings"
)

// Input is what an endpoint reads from a request, apart from its path. Each string is a list of
// query parameters, separated by spaces.
type Input struct {
	single   string // have one value
	repeated string // have any number of values
	booleans string // have one value, which is true or false

	Body       bool
	Conditions bool // the write honors the headers If-Match and If-None-Match

	// hints point parameters that clients know from elsewhere to this endpoint's equivalents.
	hints map[string]string
}

// Parameters returns the names of the query parameters.
func (in Input) Parameters() []string {
	return strings.Fields(in.single + " " + in.repeated + " " + in.booleans)
}

const (
	longPoll       = " index wait"
	limitSelectors = "client session identity tag path op"
	limit          = limitSelectors + " rate bytes concurrent watches sessions for"
)

const (
	useSeen    = "for a conditional write, pass seen=VERSION or the header If-Match"
	useSubtree = "this request replaces the data of the entire cluster, so use POST /v1/restore/subtree"
)

var (
	valueHints    = map[string]string{"version": useSeen, "cas": useSeen}
	restoreHints  = map[string]string{"path": useSubtree, "dry-run": useSubtree}
	instanceHints = map[string]string{"ttl": `put it in the body, as in {"ttl": "30s"}`}
	serviceHints  = map[string]string{
		"version": "select a version with meta=version=VALUE",
		"tag":     "select instances by their metadata, with meta=KEY=VALUE",
		"passing": `the field "ready" of a service's instances shows which of them to call`,
	}
)

// endpoints has the input of every endpoint below /v1, by method and http.ServeMux pattern. The
// HTTP reference is generated from it, and a test compares it with the OpenAPI documents.
var endpoints = map[string]Input{
	"GET /v1/access":   {},
	"GET /v1/debug":    {},
	"GET /v1/disk":     {},
	"GET /v1/security": {},
	"GET /v1/status":   {},

	"GET /v1/members":          {},
	"POST /v1/members/{name}":  {single: "change", booleans: "force"},
	"POST /v1/prepare-stop":    {booleans: "demote"},
	"POST /v1/leave":           {booleans: "force"},
	"POST /v1/finalize":        {},
	"GET /v1/upgrade":          {},
	"POST /v1/upgrade":         {},
	"GET /v1/verify":           {single: "limit"},
	"GET /v1/routes":           {},
	"POST /v1/routes":          {repeated: "set remove", booleans: "dry hide move discard-hidden"},
	"GET /v1/backup":           {booleans: "stale"},
	"POST /v1/backup/stored":   {},
	"GET /v1/restore":          {},
	"POST /v1/restore":         {single: "wait", Body: true, hints: restoreHints},
	"POST /v1/restore/subtree": {single: "path", booleans: "dry-run overwrite", Body: true},
	"GET /v1/outcome":          {single: "write session xid within"},
	"POST /v1/outcome":         {single: "write session xid within"},
	"GET /v1/sessions":         {single: "id client agent identity tag member path limit"},
	"DELETE /v1/sessions/{id}": {booleans: "wait"},

	"GET /v1/traffic":              {single: "last rows"},
	"GET /v1/traffic/cluster":      {single: "last rows"},
	"GET /v1/traffic/requests":     {single: "path client op tag identity slower"},
	"GET /v1/limits":               {},
	"PUT /v1/limits":               {single: limit},
	"DELETE /v1/limits":            {single: limitSelectors},
	"GET /v1/limits/cluster":       {},
	"GET /v1/limits/trial":         {single: limit + " during"},
	"GET /v1/limits/cluster/trial": {single: limit + " during"},

	"GET /v1/tree":       {single: "path like limit after", booleans: "head"},
	"DELETE /v1/tree":    {single: "path version changed_zxid", booleans: "below", Conditions: true},
	"GET /v1/tree/value": {single: "path"},
	"GET /v1/tree/find":  {single: "below like", booleans: "values"},
	"GET /v1/locks":      {single: "like"},
	"GET /v1/shards":     {single: "path below", booleans: "health"},

	"GET /v1/locks/openapi.yaml": {},
	"GET /v1/locks/holder":       {single: "path"},
	"POST /v1/locks/holder":      {single: "path ttl wait", Body: true},
	"PUT /v1/locks/holder":       {single: "path"},
	"DELETE /v1/locks/holder":    {single: "path"},

	"GET /v1/config/value":        {single: "path version" + longPoll},
	"GET /v1/config/values":       {single: "path" + longPoll},
	"GET /v1/config/log":          {single: "path"},
	"GET /v1/config/diff":         {single: "path from to"},
	"PUT /v1/config/rollback":     {single: "path version message seen", Conditions: true},
	"GET /v1/config/openapi.yaml": {},
	"PUT /v1/config/value": {
		single: "path message seen changed_zxid ttl", Body: true, Conditions: true, hints: valueHints,
	},

	"GET /v1/config/releases":                 {single: "most"},
	"GET /v1/config/releases/{name}":          {},
	"GET /v1/config/releases/{name}/diff":     {},
	"PUT /v1/config/releases/{name}/pause":    {},
	"PUT /v1/config/releases/{name}/resume":   {},
	"PUT /v1/config/releases/{name}/rollback": {},

	"GET /v1/services":           {single: "below like", booleans: "counts"},
	"GET /v1/services/{service}": {single: longPoll, repeated: "meta", hints: serviceHints},
	"GET /v1/http_sd":            {single: "below port", repeated: "service meta", hints: serviceHints},
	"GET /v1/openapi.yaml":       {},

	"DELETE /v1/services/{service}":            {},
	"GET /v1/services/{service}/-/settings":    {},
	"PUT /v1/services/{service}/-/policy":      {single: "policy"},
	"GET /v1/services/{service}/{id}":          {},
	"PUT /v1/services/{service}/{id}":          {Body: true, hints: instanceHints},
	"DELETE /v1/services/{service}/{id}":       {},
	"PUT /v1/services/{service}/{id}/drain":    {single: "why", booleans: "force"},
	"DELETE /v1/services/{service}/{id}/drain": {single: "why"},
}

// Endpoints returns the input of every endpoint below /v1, by names such as "GET /v1/status".
func Endpoints() map[string]Input { return maps.Clone(endpoints) }

// lists reports whether name is in a list that is separated by spaces.
func lists(names, name string) bool {
	for listed := range strings.FieldsSeq(names) {
		if listed == name {
			return true
		}
	}
	return false
}
