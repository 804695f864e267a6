package revert

import (
	"strings"
	"testing"
)

func TestIsRollbackNeedsNameAndMessage(t *testing.T) {
	long := strings.Repeat("x", MaxName)
	for note, want := range map[string]bool{
		"release sale-undone: rollback of sale":                   true, // as 0.7.0 writes it
		"release sale-undone-12: rollback of sale":                true,
		"release sale-2-undone: rollback of sale-2":               true,
		"release sale-undone-undone: rollback of sale-undone":     true,
		"release sale-undone: rollback of sale: too many errors":  true,
		"release " + long[:93] + "-undone: rollback of " + long:   true,
		"release " + long[:91] + "-undone-2: rollback of " + long: true,

		"":                                        false,
		"rollback of sale":                        false,
		"release sale-undone":                     false,
		"release sale-undone: sale":               false,
		"release sale-undone: clean up":           false,
		"release cleanup: rollback of sale":       false,
		"release other-undone: rollback of sale":  false,
		"release sale-undone-1: rollback of sale": false,
		"sale-undone: rollback of sale":           false,
		"rollback to version 3":                   false,
	} {
		if got := IsRollback(note); got != want {
			t.Errorf("IsRollback(%q) = %v, want %v", note, got, want)
		}
	}
}

func TestMessageBeginsWithStandardText(t *testing.T) {
	for custom, want := range map[string]string{
		"":                       "rollback of sale",
		"rollback of sale":       "rollback of sale",
		"rollback of sale: slow": "rollback of sale: slow",
		"rollback of sales":      "rollback of sale: rollback of sales",
		"slow":                   "rollback of sale: slow",
	} {
		if got := Message("sale", custom); got != want {
			t.Errorf("Message(sale, %q) = %q, want %q", custom, got, want)
		}
	}
}
