package identity

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestLoginUsesAlgorithm(t *testing.T) {
	for name, want := range map[string]string{ // from "openssl dgst"
		"":            "app:F6Y+U5gIoCbNNoLQExmvxRFeatA=",
		"sha256":      "app:XR5s0HvJMTCiqkGQD7lNhfm88iDJ8DOZPhgMntWXuuk=",
		"SHA3-256":    "app:SwooCo2J8y8gQI+fJ2EdXeX62lckyucaDNVoO+Ppw1o=",
		"SHA-512/256": "app:Md7ZrAJUPhsZ/FAvePIrWgfVOEHb4Jv++x51fGW8QZo=",
	} {
		a, err := ParseAlgorithm(name)
		if got := a.Login("app:secret").ID; err != nil || got != want || HashSize(got) != a.Size() {
			t.Errorf("%q: ID = %q, error %v; want %q", name, got, err, want)
		}
	}
	if _, err := ParseAlgorithm("SM3"); err == nil {
		t.Error("ParseAlgorithm(SM3) succeeded, want an error")
	}
}

func TestIsPasswordRejectsEmptyAndPartialPasswords(t *testing.T) {
	id := Login("ann:secret").ID
	for _, password := range []string{"", "secre", "ann:secret", id[len("ann:"):]} {
		if IsPassword(id, password) {
			t.Errorf("IsPassword(%q, %q) = true, want false", id, password)
		}
	}
}

func TestIsPasswordAcceptsEveryAlgorithm(t *testing.T) {
	for i := range digestHashes {
		for _, credential := range []string{"ann:secret", "ann:a:b", "ann:", "ann"} {
			id := Algorithm{i}.Login(credential).ID
			if !IsPassword(id, Password(credential)) || IsPassword(id, "wrong") {
				t.Errorf("%v: IsPassword(%q) must accept only the password of %q",
					Algorithm{i}, id, credential)
			}
		}
	}
	if IsPassword("ann:x", "") {
		t.Error("IsPassword() of a redacted ID = true, want false")
	}
}

func TestNameNeverRevealsCredential(t *testing.T) {
	names := map[tiers.Identity]string{
		{Scheme: Digest, ID: "ann"}:            "digest:ann", // as in a history
		{Scheme: "jwt", ID: "ann"}:             "jwt:ann",
		Login(strings.Repeat("s", 999) + ":x"): "digest:***",
		Principal("zk/host@REALM"):             "sasl:zk/host@REALM",
		Subject("CN=ann"):                      "x509:CN=ann",
		Address("10.0.0.1"):                    "",
		Super():                                "super",
	}
	for i := range digestHashes {
		a := Algorithm{i}
		names[a.Login("ann:secret")] = "digest:ann"
		names[a.Login("secret")], names[a.Login("secret:")] = "digest:***", "digest:***"
	}
	for id, want := range names {
		if got := id.Name(); got != want {
			t.Errorf("name of %v = %q, want %q", id, got, want)
		}
	}
}
