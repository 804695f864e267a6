package server

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// requireDescribedFields makes s and its nested schemas refuse the fields that they do not list.
func requireDescribedFields(s *openapi3.Schema) {
	if len(s.Properties) > 0 {
		s.WithoutAdditionalProperties()
	}
	for _, property := range s.Properties {
		requireDescribedFields(property.Value)
	}
	for _, alternative := range s.OneOf {
		requireDescribedFields(alternative.Value)
	}
	if s.Items != nil {
		requireDescribedFields(s.Items.Value)
	}
}

func TestZnodeLockAndShardListsMatchOpenAPIDocument(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		all, stop := startServedFleet(t, simnet.New(1))
		defer stop()
		voter, agent := all[0], all[3]
		for _, x := range []servedInstance{voter, agent} {
			in, err := shard.Join(t.Context(), x, "/locks/users", shard.Config{Spec: shard.Spec{Shards: 2}})
			mustDo(t, "join the group", err)
			defer in.Close()
		}
		held, err := lock.New(agent, "/locks/job").Acquire(t.Context())
		mustDo(t, "acquire the lock", err)
		defer held.Release(t.Context())
		time.Sleep(10 * time.Second) // until the shards are served

		for _, x := range []servedInstance{voter, agent} {
			get := func(target string) string {
				t.Helper()
				response := x.request(t, "change", "GET", target)
				body, ok := strings.CutPrefix(response, "200 ")
				if !ok {
					t.Fatalf("GET %s = %s, want status 200", target, response)
				}
				return body
			}
			text := get("/v1/openapi.yaml")
			for _, target := range []string{"/v1/config/openapi.yaml", "/v1/locks/openapi.yaml"} {
				if get(target) != text {
					t.Errorf("GET %s differs from /v1/openapi.yaml", target)
				}
			}
			doc, err := openapi3.NewLoader().LoadFromData([]byte(text))
			mustDo(t, "load the document", err)

			for target, want := range map[string]string{
				"/v1/tree?path=/&head=true":    `"child_tiers"`,
				"/v1/tree?path=/&values=true":  `"created_zxid"`,
				"/v1/tree/find?below=/locks":   `"/locks/job"`,
				"/v1/tree/find?like=none":      `"count":0`,
				"/v1/locks":                    `"/locks/job"`,
				"/v1/locks?like=none":          `"count":0`,
				"/v1/shards?health=true":       `"served":2`,
				"/v1/shards?path=/locks/users": `"primary"`,
			} {
				body := get(target)
				if !strings.Contains(body, want) {
					t.Errorf("GET %s = %s, want it to contain %s", target, body, want)
				}
				var value any
				mustDo(t, "decode the response to "+target, json.Unmarshal([]byte(body), &value))
				path, _, _ := strings.Cut(target, "?")
				content := doc.Paths.Value(path).Get.Responses.Status(200).Value.Content
				schema := content.Get("application/json").Schema.Value
				requireDescribedFields(schema)
				if err := schema.VisitJSON(value); err != nil {
					t.Errorf("GET %s = %s, which violates the document: %v", target, body, err)
				}
			}
		}
	})
}
