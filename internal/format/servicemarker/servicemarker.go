// Package servicemarker defines the data of the service directories that package discovery creates.
package servicemarker

// Data identifies a znode as a service directory. It is not JSON, because Prometheus's serverset
// discovery would treat any JSON znode as a scrape target.
const Data = "strata-service"
