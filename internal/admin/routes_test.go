package admin

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/strata-coord/strata/coord"
)

func TestRouteChangesRequireConfirmationExceptInDryRun(t *testing.T) {
	var changes []coord.RouteChange
	changeErr := error(nil)
	h := FakeHandler(t, Config{
		Status: func() Status { return Status{Routes: []coord.Route{{Prefix: "/", Tier: "strong"}}} },
		Node: FakeNode{OnChangeRoutes: func(c coord.RouteChange) (coord.RoutePlan, error) {
			changes = append(changes, c)
			return coord.RoutePlan{Effects: []coord.RouteEffect{{Prefix: "/x", Hidden: 3}}}, changeErr
		}}.Open,
	})
	do := func(method, query, confirm string) (int, RoutesAnswer) {
		r := httptest.NewRequest(method, "/v1/routes"+query, nil)
		r.Header.Set("Strata-Confirm", confirm)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		var a RoutesAnswer
		if w.Code == http.StatusOK {
			if err := json.Unmarshal(w.Body.Bytes(), &a); err != nil {
				t.Fatal(err)
			}
		}
		return w.Code, a
	}
	if code, a := do(http.MethodGet, "", ""); code != http.StatusOK || len(a.Routes) != 1 ||
		a.Since != nil {
		t.Errorf("GET = %d %+v, want 200 with one route", code, a)
	}
	for _, bad := range [][2]string{{"?set=/x=eventual", ""}, {"?set=/x=eventual", "members"},
		{"", "routes"}} {
		if code, _ := do(http.MethodPost, bad[0], bad[1]); code != http.StatusBadRequest ||
			len(changes) > 0 {
			t.Errorf("POST %q = %d with changes %v, want 400 and none", bad, code, changes)
		}
	}
	if code, a := do(http.MethodPost, "?set=/x=eventual&dry=true", ""); code != http.StatusOK ||
		a.Effects[0].Hidden != 3 || !changes[0].Dry {
		t.Errorf("dry run = %d %+v with changes %+v, want 200 with the effects", code, a, changes)
	}
	changeErr = errors.New("no")
	if code, _ := do(http.MethodPost, "?remove=/x&hide=true",
		"routes"); code != http.StatusConflict || !changes[1].Hide || changes[1].Dry ||
		changes[1].Remove[0] != "/x" {
		t.Errorf("failing POST = %d with changes %+v, want 409 after removing /x with hide",
			code, changes)
	}

	for value, want := range map[string]bool{"True": true, "1": true, "false": false} {
		do(http.MethodPost, "?remove=/x&dry="+value, "routes")
		if got := changes[len(changes)-1].Dry; got != want {
			t.Errorf("Dry with dry=%s is %v, want %v", value, got, want)
		}
	}
}
