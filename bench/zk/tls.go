package zk

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
)

// ClientTLS returns a configuration that trusts the CA certificate in the named file. It returns
// nil, which disables TLS, if the name is empty.
func ClientTLS(caFile string) (*tls.Config, error) {
	if caFile == "" {
		return nil, nil
	}
	pem, err := os.ReadFile(caFile)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s contains no PEM certificate", caFile)
	}
	return &tls.Config{RootCAs: roots, ServerName: "127.0.0.1", MinVersion: tls.VersionTLS12}, nil
}

// drainingConn is a TLS connection whose Read returns all records that have already left the
// socket. Servers send one record per reply, and a tls.Conn returns one record per Read. The load
// generator would then make a system call for each request, which it does not without TLS.
type drainingConn struct {
	*tls.Conn
	socket *pausableConn
}

func newDrainingConn(nc net.Conn, config *tls.Config) *drainingConn {
	socket := &pausableConn{Conn: nc}
	return &drainingConn{tls.Client(socket, config), socket}
}

func (c *drainingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.socket.paused = true
	for err == nil && n < len(p) {
		var more int
		more, err = c.Conn.Read(p[n:])
		n += more
	}
	c.socket.paused = false
	if n > 0 {
		return n, nil // the next call returns any permanent error again
	}
	return n, err
}

// pausableConn fails reads with a timeout while it is paused. A tls.Conn survives that error.
type pausableConn struct {
	net.Conn
	paused bool // owned by the receiver
}

func (c *pausableConn) Read(p []byte) (int, error) {
	if c.paused {
		return 0, os.ErrDeadlineExceeded
	}
	return c.Conn.Read(p)
}
