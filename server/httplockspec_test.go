package server

import (
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers/gorillamux"
)

func TestHTTPLockResponsesMatchOpenAPISpec(t *testing.T) {
	t.Parallel()
	withEndingCluster(t, "member", func(t *testing.T, c *endingCluster) {
		srv := c.server(c.follower)
		spec := lockCall{method: "GET", target: "/v1/locks/openapi.yaml"}.expect(t, srv, 200)
		doc, err := openapi3.NewLoader().LoadFromData([]byte(spec.text))
		mustDo(t, "load the specification", err)
		mustDo(t, "validate the specification", doc.Validate(t.Context()))
		for _, schema := range doc.Components.Schemas { // every field of a response must be described
			schema.Value.WithoutAdditionalProperties()
		}
		router, err := gorillamux.NewRouter(doc)
		mustDo(t, "create a router", err)

		check := func(call lockCall, status int) lockReply {
			t.Helper()
			reply := call.expect(t, srv, status)
			r := httptest.NewRequestWithContext(t.Context(), call.method, reply.call.target, nil)
			route, _, err := router.FindRoute(r)
			mustDo(t, "find "+call.method+" in the specification", err)
			if status != 400 && route.Operation.Responses.Status(status) == nil {
				t.Errorf("%s: status %d is missing from the specification", call.method, status)
			}
			err = openapi3filter.ValidateResponse(t.Context(), &openapi3filter.ResponseValidationInput{
				RequestValidationInput: &openapi3filter.RequestValidationInput{Request: r, Route: route},

				Status: status, Header: reply.header, Body: io.NopCloser(strings.NewReader(reply.text)),
			})
			if err != nil {
				t.Errorf("%s: response %s violates the specification: %v", call.method, reply.text, err)
			}
			return reply
		}
		check(spec.call, 200)
		check(postJob("&ttl=1h"), 400)
		for _, value := range []string{"", "text", "\xff"} {
			check(getJob, 404)
			grant := check(lockCall{method: "POST", query: jobQuery, body: value}, 200)
			check(postJob("&wait=0s"), 409)
			check(getJob, 200)
			check(grant.then("PUT"), 200)
			check(grant.then("DELETE"), 204)
			check(grant.then("PUT"), 410)
		}
	})
}
