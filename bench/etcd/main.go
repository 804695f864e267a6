// Etcd runs etcd for the benchmarks. "serve" runs one unmodified etcd member, and "drive" runs a
// workload through the etcd client. It is a separate module so that Strata does not depend on etcd.
// It uses the driver protocol of package bench/load, and duplicates the fields that it needs.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/server/v3/embed"

	"github.com/strata-coord/strata/bench/discovery/driver/burst"
	"github.com/strata-coord/strata/bench/discovery/driver/feature"
	"github.com/strata-coord/strata/bench/discovery/driver/service"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := command(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "etcd:", err)
		os.Exit(1)
	}
}

func command(ctx context.Context, args []string) error {
	if len(args) < 2 {
		return errors.New("usage: etcd serve FLAGS | etcd drive SPEC | etcd discover SERVERS | etcd values SERVERS PLAN | etcd index SERVERS PLAN | etcd burst-clients SPEC | etcd service SPEC | etcd feature SPEC")
	}
	switch args[0] {
	case "serve":
		return serve(ctx, args[1:])
	case "drive":
		var spec Spec
		if err := json.Unmarshal([]byte(args[1]), &spec); err != nil {
			return err
		}
		return drive(ctx, spec, &output{enc: json.NewEncoder(os.Stdout)}, os.Stdin)
	case burst.Command:
		return burst.Serve(ctx, args[1], openBurstClient, os.Stdin, os.Stdout)
	case service.Command:
		return service.Serve(ctx, args[1], openLibrary)
	case feature.Command:
		return feature.Run(ctx, args[1], openFeatures, os.Stdout)
	case "discover":
		return discover(ctx, args[1])
	case "values":
		if len(args) > 2 {
			return compareValues(ctx, args[1], args[2])
		}
	case "index":
		if len(args) > 2 {
			return keepIndex(ctx, args[1], args[2])
		}
	}
	return fmt.Errorf("unknown command %q", args[0])
}

// startMember starts a member with the flags of the command serve.
func startMember(args []string) (*embed.Etcd, error) {
	flags := flag.NewFlagSet("serve", flag.ContinueOnError)
	member := flags.Int("member", 0, "index of this member in -clients and -peers")
	clients := flags.String("clients", "", "comma-separated client addresses of all members")
	peers := flags.String("peers", "", "comma-separated peer addresses of all members")
	listen := flags.String("peer-listen", "", "host:port for peers, if -peers lists proxies")
	dir := flags.String("dir", "", "data directory")
	tlsDir := flags.String("tls-dir", "", "directory with cert.pem, key.pem and ca.pem; enables TLS")
	tlsListen := flags.String("tls-listen", "", "host:port for TLS clients, with -tls-dir")
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	config := embed.NewConfig()
	config.Name, config.Dir, config.LogLevel = fmt.Sprintf("m%d", *member), *dir, "error"
	config.QuotaBackendBytes = 8 << 30 // the default cannot hold a million keys and their history
	client, peer := strings.Split(*clients, ","), strings.Split(*peers, ",")
	if *member >= len(client) || *member >= len(peer) {
		return nil, fmt.Errorf("-clients or -peers has no address for member %d", *member)
	}
	config.ListenClientUrls = []url.URL{{Scheme: "http", Host: client[*member]}}
	peerScheme := "http"
	if *tlsDir != "" {
		peerScheme = "https"
		config.ListenClientUrls = append(config.ListenClientUrls,
			url.URL{Scheme: "https", Host: *tlsListen})
		cert, key := filepath.Join(*tlsDir, "cert.pem"), filepath.Join(*tlsDir, "key.pem")
		config.ClientTLSInfo.CertFile, config.ClientTLSInfo.KeyFile = cert, key
		config.PeerTLSInfo.CertFile, config.PeerTLSInfo.KeyFile = cert, key
		config.PeerTLSInfo.TrustedCAFile = filepath.Join(*tlsDir, "ca.pem")
		config.PeerTLSInfo.ClientCertAuth = true
	}
	config.ListenPeerUrls = []url.URL{{Scheme: peerScheme, Host: cmp.Or(*listen, peer[*member])}}
	config.AdvertisePeerUrls = []url.URL{{Scheme: peerScheme, Host: peer[*member]}}
	config.AdvertiseClientUrls = config.ListenClientUrls
	var initial []string
	for i, p := range peer {
		initial = append(initial, fmt.Sprintf("m%d=%s://%s", i, peerScheme, p))
	}
	config.InitialCluster = strings.Join(initial, ",")
	return embed.StartEtcd(config)
}

// serve runs one member until ctx is canceled.
func serve(ctx context.Context, args []string) error {
	server, err := startMember(args)
	if err != nil {
		return err
	}
	defer server.Close()
	select {
	case <-ctx.Done():
		return nil
	case err := <-server.Err():
		return err
	case <-time.After(90 * time.Second):
	case <-server.Server.ReadyNotify():
	}
	select {
	case <-ctx.Done():
		return nil
	case err := <-server.Err():
		return err
	}
}
