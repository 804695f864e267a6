//go:build foreign && linux

package releases

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// surface is a set of lines in the format of surface.txt.
type surface map[string]bool

func (s surface) add(format string, args ...any) { s[fmt.Sprintf(format, args...)] = true }

// unstable matches the lines that depend on timing or on the machine, and are not recorded.
var unstable = regexp.MustCompile(strings.Join([]string{
	`\.(advice|hangs|notices)\[\]`, `status\S* .*\.(hangs|notices|as_of|reason) `,
	`debug.*\.locks\[\]`, `\.(minutes|cut|trouble|limit_bytes) `, `v1/traffic\S* \.sessions\[\]\.tag`,
	`v1/traffic \.sessions\[\]\.via\.agents`, `shards.* \.moves\[\]`,
	`strata shards .* \.routes\[\]\.(primary|token)`, `late=eventual .* \.move\.clients\[\]`,
	`strata traffic .*: \.(error|watch) `, `strata_traffic_habits`, ` null$`,
}, "|"))

// missing returns the lines of surface.txt that s lacks. It considers either the lines about the
// command line, or all others.
func (s surface) missing(t *testing.T, commandLine bool) (lines []string) {
	name := filepath.Join("testdata", latest.version, "surface.txt")
	if latest.version == *record {
		s.appendTo(t, name)
	}
	text, err := os.ReadFile(name)
	check(t, err)
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if hasAnyPrefix(line, "command ", "flag ", "key ", "variable ") == commandLine && !s[line] {
			lines = append(lines, line)
		}
	}
	return lines
}

func (s surface) appendTo(t *testing.T, name string) {
	file, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	check(t, err)
	lines := slices.DeleteFunc(slices.Sorted(maps.Keys(s)), unstable.MatchString)
	_, err = file.WriteString(strings.Join(lines, "\n") + "\n")
	check(t, err)
	check(t, file.Close())
}

// Commands and flags that --help no longer shows still count.
func TestReleasedCommandsAndFlagsStillExist(t *testing.T) {
	t.Parallel()
	w, got := newWorkspace(t, latest), surface{}
	w.probeHelp(got, "")
	w.probeSyncKeys(got)
	w.probeServiceKeys(got)
	w.probeZooCfgKeys(got)
	for _, line := range got.missing(t, true) {
		if !w.acceptsHidden(line) {
			t.Errorf("missing from the surface of %s: %s", latest.version, line)
		}
	}
}

var (
	aliasesPattern  = regexp.MustCompile(`(?m)^Aliases:\n +(.*)`)
	flagPattern     = regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[\w-]+)( \S)?`)
	variablePattern = regexp.MustCompile(`STRATA_[A-Z_]+`)
	commandPattern  = regexp.MustCompile(`(?m)^  (\S+)`)
)

// parentOf removes the last word of a command.
func parentOf(command string) string { return command[:max(0, strings.LastIndexByte(command, ' '))] }

// probeHelp adds everything that the help of a command and of its subcommands shows. The command
// is empty for the root, and otherwise starts with a space.
func (w *workspace) probeHelp(s surface, command string) {
	help := w.run("%s --help", command)
	s.add("command strata%s", command)
	if match := aliasesPattern.FindStringSubmatch(help); match != nil {
		for alias := range strings.SplitSeq(match[1], ", ") {
			s.add("command strata%s %s", parentOf(command), alias)
		}
	}
	_, flags, _ := strings.Cut(help, "\nFlags:")
	for _, match := range flagPattern.FindAllStringSubmatch(flags, -1) {
		short, long, value := match[1], match[2], ""
		if match[3] != "" {
			value = " VALUE"
		}
		s.add("flag strata%s %s%s", command, long, value)
		if short != "" {
			s.add("flag strata%s %s%s", command, short, value)
		}
		if (command == " serve" || command == " agent") && w.acceptsKey(command, long[2:]) {
			s.add("key%s %s", command, long[2:])
		}
	}
	for _, variable := range variablePattern.FindAllString(help, -1) {
		s.add("variable %s", variable)
	}
	_, subcommands, _ := strings.Cut(help, "Available Commands:\n")
	subcommands, _, _ = strings.Cut(subcommands, "\n\n")
	for _, match := range commandPattern.FindAllStringSubmatch(subcommands, -1) {
		if match[1] != "help" {
			w.probeHelp(s, command+" "+match[1])
		}
	}
}

// acceptsKey reports whether a command's configuration file may have the key. The file also has an
// unknown key, so that no server starts.
func (w *workspace) acceptsKey(command, key string) bool {
	r := w.try(command + " --config " + w.write("keys.yaml", key+": 1\nzzzz: 1\n"))
	return strings.Count(r.stderr, "unknown key") == 1
}

// acceptsHidden reports whether the binary accepts a command, flag or key that its help omits.
func (w *workspace) acceptsHidden(line string) bool {
	words := strings.SplitN(line, " ", 3)
	if len(words) < 3 {
		return false
	}
	switch kind, owner, name := words[0], words[1], words[2]; kind {
	case "key":
		return (owner == "serve" || owner == "agent") && w.acceptsKey(owner, name)
	case "command":
		// An unknown subcommand prints the help of its parent.
		r := w.try(name + " --help")
		return r.err == nil && r.stdout != w.try(parentOf(name)+" --help").stdout
	case "flag":
		// Parsing stops at the first unknown flag or invalid value.
		r := w.try(strings.Replace(name, " VALUE", " 1", 1) + " --help --zzzz")
		return strings.Contains(r.stderr, "--zzzz") || strings.Contains(r.stderr, "invalid argument")
	}
	return false
}

func (w *workspace) probeSyncKeys(s surface) {
	settings := map[string]string{
		"files": `["/config/app=app"]`, "template": "true", "mode": `"0600"`,
		"owner": fmt.Sprintf(`"%d"`, os.Getuid()), "allow-empty": "true", "check": `"true"`,
		"exec": `"true"`, "signal": "HUP", "pid-file": "pid", "login": "joe.login",
		"hook-timeout": "1m",
	}
	config := "sync:\n  -\n"
	for key, value := range settings {
		config += fmt.Sprintf("    %s: %s\n", key, value)
		s.add("key sync %s", key)
	}
	w.run("serve --check --config %s", w.write("sync.yaml", config))
}

// probeServiceKeys adds the keys of the entries of "services". An entry has only one check, so the
// keys need several entries.
func (w *workspace) probeServiceKeys(s surface) {
	entries := []map[string]any{
		{
			"id": "web-1", "zone": "b", "version": "1.2", "weight": 0.5, "login": "joe.login",
			"meta": map[string]string{"team": "x"},
		},
		{
			"check-https": "/healthz", "port": map[string]int{"admin": 81}, "check-port": "admin",
			"check-ca": "ca/one/ca.pem", "check-server-name": "web", "check-header": []string{"Host: web"},
			"check-every": "1s", "check-timeout": "1s", "check-failures": 2, "check-passes": 2,
			"check-mark": true,
		},
		{"check-grpc": true, "check-tls": true, "check-service": "api"},
		{"check-http": "/healthz"},
		{"check-tcp": true},
		{"check-command": "true"},
	}
	for i, entry := range entries {
		entry["name"] = fmt.Sprint("service-", i)
		entry["address"] = freeAddr(w.t)
		for key := range entry {
			s.add("key services %s", key)
		}
	}
	config, err := json.Marshal(map[string]any{"services": entries})
	check(w.t, err)
	for _, command := range []string{"serve", "agent"} {
		w.run("%s --check --config %s", command, w.write("services.yaml", string(config)))
	}
}

const zooCfg = `tickTime=2000
minSessionTimeout=4000
maxSessionTimeout=40000
maxClientCnxns=9
maxCnxns=99
jute.maxbuffer=2000000
4lw.commands.whitelist=ruok
znode.container.checkIntervalMs=1000
enforceQuota=true
reconfigEnabled=true
DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=
X509AuthenticationProvider.superUser=CN=a
client.portUnification=false
admin.snapshot.enabled=false
admin.restore.enabled=false
ssl.clientAuth=want
ssl.trustStore.location=ca/one/ca.pem
ssl.keyStore.location=both.pem
dataDir=zoo
clientPort=2181
clientPortAddress=127.0.0.1
secureClientPort=2281
secureClientPortAddress=127.0.0.1
admin.serverPort=8080
admin.serverAddress=127.0.0.1
admin.enableServer=true
sessionRequireClientSASLAuth=false
enforce.auth.enabled=true
enforce.auth.schemes=digest
`

// probeZooCfgKeys adds the keys that "serve --check" neither warns about nor lists as ignored.
func (w *workspace) probeZooCfgKeys(s surface) {
	w.write("both.pem", w.read("ca/one/cert.pem")+w.read("ca/one/key.pem"))
	r := w.try("serve --check --config " + w.write("zoo.cfg", zooCfg))
	check(w.t, r.err)
	for line := range strings.Lines(zooCfg) {
		key, _, _ := strings.Cut(line, "=")
		ignored := regexp.MustCompile(`(?m)^#.*\b` + regexp.QuoteMeta(key) + `\b`)
		if !strings.Contains(r.stderr, key) && !ignored.MatchString(r.stdout) {
			s.add("key zoo.cfg %s", key)
		}
	}
}
