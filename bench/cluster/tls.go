package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// Certificates is a directory created by "strata ca". All systems use the same certificates.
type Certificates string

// NewCertificates uses the strata binary to create a CA and certificates for n loopback members and
// an agent in a new directory below parent.
func NewCertificates(ctx context.Context, strata, parent string, n int) (Certificates, error) {
	dir, err := os.MkdirTemp(parent, "tls-")
	if err != nil {
		return "", err
	}
	args := []string{"ca", "--dir", dir, "--agent", "agent"}
	for i := range n {
		args = append(args, "--member", memberName(i)+"=127.0.0.1")
	}
	if out, err := exec.CommandContext(ctx, strata, args...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("create certificates: %w: %s", err, out)
	}
	return Certificates(dir), nil
}

// CA returns the path of the CA certificate.
func (c Certificates) CA() string { return c.file(0, "ca.pem") }

// AgentDir returns the directory with the agent's cert.pem, key.pem and ca.pem.
func (c Certificates) AgentDir() string { return filepath.Join(string(c), "agent") }

// file returns the path of a file of member i.
func (c Certificates) file(i int, name string) string {
	return filepath.Join(string(c), memberName(i), name)
}

// WithTLS returns a Kind whose members use mutual TLS with each other and serve clients over TLS,
// without client certificates. The plaintext client port stays open for health checks. Strata
// members, ZooKeeper and etcd support TLS; agents and Eureka do not.
func (k Kind) WithTLS(c Certificates) Kind {
	k.certs = c
	return k
}

// strataTLSFlags returns the flags that enable TLS for Strata member i.
func (c *Cluster) strataTLSFlags(i int) []string {
	certs := c.kind.certs
	return []string{
		"--key-file", certs.file(i, "strata.key"), "--member-tls-cert", certs.file(i, "cert.pem"),
		"--zk-tls-listen", c.addr(i, portTLSClients),
		"--tls-cert", certs.file(i, "cert.pem"), "--tls-key", certs.file(i, "key.pem"),
	}
}

// zookeeperTLSConfig writes the key store of ZooKeeper server i to dir, and returns the zoo.cfg
// lines that enable TLS.
func (c *Cluster) zookeeperTLSConfig(i int, dir string) (string, error) {
	key, err := os.ReadFile(c.kind.certs.file(i, "key.pem"))
	if err != nil {
		return "", err
	}
	cert, err := os.ReadFile(c.kind.certs.file(i, "cert.pem"))
	if err != nil {
		return "", err
	}
	store := filepath.Join(dir, "keystore.pem")
	if err := os.WriteFile(store, slices.Concat(key, cert), 0o600); err != nil {
		return "", err
	}
	return fmt.Sprintf(`secureClientPortAddress=127.0.0.1
secureClientPort=%[1]d
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
ssl.clientAuth=none
ssl.keyStore.location=%[2]s
ssl.trustStore.location=%[3]s
sslQuorum=true
ssl.quorum.keyStore.location=%[2]s
ssl.quorum.trustStore.location=%[3]s
`, c.portOf(i, portTLSClients), store, c.kind.certs.CA()), nil
}

// nettyClasspath returns the libraries that ZooKeeper needs for TLS, and that Debian's manifest
// omits. They are in the same directory as the ZooKeeper jar.
func nettyClasspath(jar string) (classpath string) {
	for _, name := range []string{"codec", "resolver", "transport-native-unix-common"} {
		classpath += ":" + filepath.Join(filepath.Dir(jar), "netty-"+name+".jar")
	}
	return classpath
}
