// Package kerberos authenticates ZooKeeper clients with Kerberos 5. It implements the server side
// of the SASL mechanism GSSAPI (RFC 4752), and maps principals to the same identities as ZooKeeper.
//
// Set server.ZKConfig.Kerberos to the method value of [Config.Load], or zkcompat.SASL.GSSAPI to its
// result. Only applications that import this package link a Kerberos library.
//
// The server needs only a keytab, and never contacts the KDC. Tickets and session keys must use
// AES. As in ZooKeeper, Kerberos neither encrypts nor signs the requests that follow
// authentication, so use TLS on untrusted networks.
package kerberos
