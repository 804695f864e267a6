package main

import (
	"expvar"
	"fmt"
	"log"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

func init() {
	printRegistries = func() {
		var variables, namespaces []string
		expvar.Do(func(v expvar.KeyValue) { variables = append(variables, v.Key) })
		fmt.Println("expvar:", variables)

		families, err := prometheus.DefaultGatherer.Gather()
		if err != nil {
			log.Fatal(err)
		}
		for _, family := range families {
			namespace, _, _ := strings.Cut(family.GetName(), "_")
			namespaces = append(namespaces, namespace)
		}
		fmt.Println("prometheus:", slices.Compact(namespaces))
	}
}
