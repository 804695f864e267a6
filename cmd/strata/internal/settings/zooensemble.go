package settings

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/magiconair/properties"

	"github.com/strata-coord/strata/coord/ensemble"
)

// ZooKeeper describes the server that a zoo.cfg configures.
type ZooKeeper struct {
	DataDir, LogDir string
	Servers         []ensemble.Server // sorted by ID; empty for a standalone server
	Self            ensemble.Server
	Keys            map[string]string // all keys, without the prefix "zookeeper."
}

// ReadZooKeeper reads a zoo.cfg, its dynamic configuration file and the server's myid file.
func ReadZooKeeper(path string) (*ZooKeeper, error) {
	src, err := os.ReadFile(path)
	if err == nil {
		src, err = latin1(src)
	}
	if err != nil {
		return nil, fmt.Errorf("--config: %w", err)
	}
	z := &zooFile{path: path, src: src, used: make(map[string]bool)}
	load := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	if z.p, err = load.LoadBytes(src); err != nil {
		return nil, fmt.Errorf("%s is not a zoo.cfg: %w", path, err)
	}
	if err := z.mergeDynamicFile(&load); err != nil {
		return nil, err
	}
	c := &ZooKeeper{DataDir: z.get(zooDataDir), Keys: make(map[string]string)}
	if c.LogDir = cmp.Or(z.get("dataLogDir"), c.DataDir); c.DataDir == "" {
		return nil, fmt.Errorf("%s has no %s: --config must be the server's zoo.cfg", path, zooDataDir)
	}
	for _, key := range z.p.Keys() {
		c.Keys[strings.TrimPrefix(key, "zookeeper.")] = z.get(key)
		if strings.HasPrefix(key, "server.") {
			s, err := ensemble.Parse(key + "=" + z.get(key))
			if err != nil {
				return nil, z.annotateError(key, err)
			}
			z.servers = append(z.servers, s)
		}
	}
	if len(z.servers) > 0 {
		if c.Self, err = z.localServer(); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	c.Servers = z.servers
	slices.SortFunc(c.Servers, func(a, b ensemble.Server) int { return cmp.Compare(a.ID, b.ID) })
	return c, nil
}

// CheckFiles verifies that the files named by the settings can be loaded. Call it after Read.
func (s *Member) CheckFiles() error { return s.checkFiles() }
