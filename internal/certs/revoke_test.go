package certs

import "testing"

func TestMalformedRevocationIsAnError(t *testing.T) {
	const begin, end = "-----BEGIN " + revokedBlock + "-----\n", "-----END " + revokedBlock + "-----\n"
	for _, file := range []string{begin + "AAAA\n", begin + "!\n" + end, begin + "AAAA\n" + end} {
		if _, err := ParseRevocations([]byte(file)); err == nil {
			t.Errorf("ParseRevocations(%q) succeeded", file)
		}
	}
}
