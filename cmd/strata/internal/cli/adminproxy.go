package cli

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
)

// proxyFor returns the HTTP proxy for a request to u, or nil for a direct connection.
//
// Only a URL from --admin or STRATA_ADMIN uses the environment's proxy. An address that a member has
// reported is on a host that the command has just reached directly, as data commands do.
func (c *AdminClient) proxyFor(u *url.URL) *url.URL {
	if c.viaMembers || !c.Flags.Changed("admin") && os.Getenv("STRATA_ADMIN") == "" {
		return nil
	}
	proxy, _ := c.envProxy(&http.Request{URL: u}) // fails only to reject HTTP_PROXY under CGI
	return proxy
}

// describeTarget returns the host of u for an error message. It adds any proxy, without its
// credentials, because the error may be that of the proxy.
func (c *AdminClient) describeTarget(u *url.URL) string {
	if proxy := c.proxyFor(u); proxy != nil {
		return fmt.Sprintf("%s (through the proxy %s://%s)", u.Host, proxy.Scheme, proxy.Host)
	}
	return u.Host
}
