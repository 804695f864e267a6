package identity

import "testing"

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
