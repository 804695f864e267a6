// Package logging configures the standard logger before the application's main package runs.
package logging

import (
	"log"
	"os"
)

func init() {
	log.SetOutput(os.Stdout)
	log.SetFlags(log.Lshortfile)
	log.SetPrefix("app: ")
}
