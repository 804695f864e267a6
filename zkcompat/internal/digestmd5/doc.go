// Package digestmd5 implements the server side of the SASL mechanism DIGEST-MD5 (RFC 2831). It
// supports the subset that ZooKeeper clients use: initial authentication with qop "auth". Requests
// for integrity protection, confidentiality or fast reauthentication are rejected.
//
// Call [Begin], send [Exchange.Challenge] to the client, and verify its response with
// [Exchange.Answer].
//
// The mechanism is obsolete. An eavesdropper can recover weak passwords, so use it only over TLS.
package digestmd5
