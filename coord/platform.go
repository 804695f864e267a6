package coord

import "github.com/strata-coord/strata/internal/simhook"

// warnAboutPlatform logs that a member on Windows is not for production. An instance with Role Auto
// logs that when it opens, instead of at each promotion. A simulated member logs nothing.
func (c *Config) warnAboutPlatform(goos string) {
	_, simulated := c.Network.(simhook.Disk)
	if goos == "windows" && c.Role != Agent && !simulated {
		c.Logger.Warn("a member on Windows is for development, not for production: a power failure can lose acknowledged writes, and Strata does not restrict access to its files")
	}
}
