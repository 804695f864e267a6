package httpapi

import (
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

func TestTxnBodyIsParsedStrictly(t *testing.T) {
	const get = `{"op":"get","path":"/a"}`
	put := func(fields string) string { return `[` + get + `,{"op":"put","path":"/a",` + fields + `}]` }
	for name, c := range map[string]struct {
		body   string
		status int // 0 if the body is valid
		text   string
	}{
		"empty list":          {body: "[]"},
		"BOM and final CRLF":  {body: "\uFEFF[" + get + "]\r\n"},
		"false flag":          {body: put(`"if_missing":false,"if_version":0`)},
		"most operations":     {body: "[" + strings.Repeat(get+",", maxTxnOps-1) + get + "]"},
		"too many operations": {"[" + strings.Repeat(get+",", maxTxnOps) + get + "]", 413, "10000 operations"},
		"too many bytes":      {strings.Repeat(" ", maxTxnBody) + "[]", 413, "32 MiB"},
		"no body":             {"", 400, "JSON array"},
		"null":                {"null", 400, "JSON array"},
		"object":              {get, 400, "JSON array"},
		"null operation":      {"[null]", 400, "JSON array"},
		"truncated":           {"[" + get, 400, "EOF"},
		"second list":         {"[][]", 400, "more data"},
		"no op":               {`[{"path":"/a"}]`, 400, `"op"`},
		"no path":             {`[{"op":"get"}]`, 400, `"path"`},
		"field of another op": {`[{"op":"get","path":"/a","if_version":1}]`, 400, "get has no field"},
		"unknown field":       {put(`"If_Version":1`), 400, `operation 1: field "If_Version": unknown`},
		"duplicate field":     {put(`"path":"/b"`), 400, "duplicate"},
		"null version":        {put(`"if_version":null`), 400, "integer"},
		"null zxid":           {put(`"if_changed_zxid":null`), 400, "0x1f"},
		"null flag":           {put(`"if_missing":null`), 400, "true or false"},
		"negative version":    {put(`"if_version":-1`), 400, "integer"},
		"quoted version":      {put(`"if_version":"1"`), 400, "integer"},
		"overflowing version": {put(`"if_version":4294967295`), 400, "integer"},
		"numeric zxid":        {put(`"if_changed_zxid":31`), 400, "0x1f"},
		"zxid without prefix": {put(`"if_created_zxid":"31"`), 400, "0x1f"},
		"empty zxid":          {put(`"if_changed_zxid":""`), 400, "0x1f"},
		"contradiction":       {put(`"if_missing":true,"if_version":0`), 400, "cannot be combined"},
		"object as value":     {put(`"value":{}`), 400, "want a string"},
		"two values":          {put(`"value":"","value_base64":""`), 400, "only one"},
		"invalid Base64":      {put(`"value_base64":"%"`), 400, "base64"},
		"invalid UTF-8":       {put("\"value\":\"\xff\""), 400, "UTF-8"},
		"TTL without a unit":  {put(`"ttl":"30"`), 400, `"ttl"`},
	} {
		err := txnBodyOf(httptest.NewRequest(http.MethodPost, "/", strings.NewReader(c.body))).err
		switch {
		case (err == nil) != (c.status == 0):
			t.Errorf("%s: error = %v, want status %d", name, err, c.status)
		case err != nil && (httpjson.Status(err) != c.status || !strings.Contains(err.Error(), c.text)):
			t.Errorf("%s: error = %d %v, want %d with %s", name, httpjson.Status(err), err, c.status, c.text)
		}
	}
}

func TestParsingCopiesValueOnce(t *testing.T) {
	const size = 8 << 20
	for _, unit := range []string{"xxxxxxxx", `xxxxxx\n`} {
		text := []byte(`[{"op":"put","path":"/a","value":"` + strings.Repeat(unit, size/len(unit)) + `"}]`)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := parseOps(text)
		runtime.ReadMemStats(&after)
		if got := after.TotalAlloc - before.TotalAlloc; err != nil || got > size*3/2 {
			t.Errorf("parsing %d bytes of %s allocated %d (error %v), want about as many", size, unit, got, err)
		}
	}
}
