package coord

import "github.com/strata-coord/strata/tiers"

// Login supplies the password of a digest identity, such as one from config.Digest, until logout is
// called. Members otherwise reject an untrusted agent's requests that name the identity as their
// caller, with [tiers.ErrNoAuth]. Login does not add the identity to any request, and has no effect
// on a node that is always a member, whose application is trusted.
func (n *Node) Login(who tiers.Identity, password string) (logout func()) {
	return n.backend.login(who, password)
}

func (a *agentNode) login(who tiers.Identity, password string) (logout func()) {
	return a.conn.Client.Login(who, password)
}

func (*member) login(tiers.Identity, string) (logout func()) { return func() {} }
