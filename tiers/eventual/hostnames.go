package eventual

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
)

// hostNamesFile complements membersFile with a JSON object that maps member names to advertised
// NAME:PORT addresses. With it, members find each other even if all have moved while they were
// stopped. The file can be outdated.
const hostNamesFile = "hostnames.json"

// loadHostNames reads hostNamesFile into savedHostNames. The names are only hints, so an unreadable
// file does not prevent a start.
func (g *gossip) loadHostNames() {
	var err error
	g.savedHostNames, err = readHostNames(g.t.cfg.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		g.t.log.Warn("ignoring the saved host names of the members, which gossip will provide again",
			"file", filepath.Join(g.t.cfg.Dir, hostNamesFile), "err", err)
	}
}

func readHostNames(dir string) (names map[string]string, err error) {
	b, err := os.ReadFile(filepath.Join(dir, hostNamesFile))
	if err == nil {
		err = json.Unmarshal(b, &names)
	}
	return names, err
}

// SavedAdvertised returns the addresses that the members last advertised, by member name, as saved
// in dir. It omits members that had announced their shutdown, and ignores unreadable files.
func SavedAdvertised(dir string) map[string]string {
	addrs, _ := readMembers(dir)
	names, _ := readHostNames(dir)
	advertised := make(map[string]string)
	maps.Copy(advertised, addrs)
	maps.Copy(advertised, names)
	return advertised
}

// saveHostNames writes hostNamesFile if the names have changed.
func (g *gossip) saveHostNames() error {
	names := make(map[string]string)
	for _, m := range g.members() {
		if m.hostName != "" && m.State != Left {
			names[m.Name] = m.hostName
		}
	}
	if g.t.cfg.Dir == "" || maps.Equal(names, g.savedHostNames) {
		return nil
	}
	if err := g.t.cfg.Files.CheckAll(); err != nil {
		return err
	}
	b, err := json.MarshalIndent(names, "", "  ")
	if err != nil {
		return fmt.Errorf("eventual: encode the members' host names: %w", err)
	}
	if err := replaceFile(g.t.files, filepath.Join(g.t.cfg.Dir, hostNamesFile), append(b, '\n')); err != nil {
		return err
	}
	g.savedHostNames = names
	return nil
}
