// Package fleet tests a service with Role Auto as real processes. It follows the manual's procedure
// for recovering a fleet, with the commands that the manual shows.
package fleet
