package certs

import (
	"slices"
	"testing"
	"time"
)

func TestExpiryReportsChainAndIssuingCA(t *testing.T) {
	must := func(a *Authority, err error) *Authority {
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	old, current := must(NewAuthority("old", time.Hour)), must(NewAuthority("current", Year))
	renewed := must(current.Renew(2 * Year))
	leaf, err := current.Issue(Holder{Name: "one"}, Year/2)
	if err != nil {
		t.Fatal(err)
	}
	own := leaf.Certificate
	for name, c := range map[string]struct {
		chain    [][]byte
		bundle   []*Authority
		cert, ca time.Time
	}{
		"nothing":    {},
		"rotated CA": {own, []*Authority{old, current}, leaf.Leaf.NotAfter, current.Cert.NotAfter},
		"renewed CA": {own, []*Authority{renewed, current}, leaf.Leaf.NotAfter, renewed.Cert.NotAfter},
		"no chain":   {bundle: []*Authority{current, old}, ca: old.Cert.NotAfter},
		"intermediate expires first": {
			chain: slices.Concat(own, [][]byte{old.Cert.Raw}), cert: old.Cert.NotAfter,
		},
	} {
		bundle := encode(revokedBlock, leaf.Leaf.RawSubjectPublicKeyInfo)
		for _, a := range c.bundle {
			bundle = append(bundle, encode("CERTIFICATE", a.Cert.Raw)...)
		}
		if cert, ca := Expiry(c.chain, bundle); !cert.Equal(c.cert) || !ca.Equal(c.ca) {
			t.Errorf("%s: Expiry = %v, %v; want %v, %v", name, cert, ca, c.cert, c.ca)
		}
	}
}
