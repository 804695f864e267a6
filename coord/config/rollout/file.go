package rollout

import (
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// ParseHow reads the rollout settings from a YAML or JSON release file, the same file that
// release.Parse reads:
//
//	stage: [1%, 10%]
//	for: 5m
//	while: [errors<0.01]
//	watch-service: [/services/shop]
//
// If the file has no stage, Stages is empty, and the release is meant for all hosts at once.
func ParseHow(text []byte) (h How, err error) {
	var d struct {
		Stage    stringList `yaml:"stage"`
		For      string     `yaml:"for"`
		While    stringList `yaml:"while"`
		Services stringList `yaml:"watch-service"`
	}
	doc, err := document.Parse(text, document.YAML)
	if errors.Is(err, document.ErrEmpty) {
		return h, nil
	} else if err != nil {
		return h, err
	}
	if err := errors.Join(doc.Ambiguity, doc.Decode(&d, false)); err != nil {
		return h, err
	}
	h.While, h.Services = d.While, d.Services
	for _, text := range d.Stage {
		s, err := ParseStage(text)
		if err != nil {
			return h, err
		}
		h.Stages = append(h.Stages, s)
	}
	if d.For != "" {
		if h.For, err = confparse.ParseDuration(d.For); err != nil {
			return h, fmt.Errorf("for: %w", err)
		}
		if h.For == 0 { // would mean that the key is absent
			return h, fmt.Errorf("for: stage duration 0s is too short: want at least %v", minFor)
		}
	}
	return h, nil
}

// stringList is a list of strings that may also be written as a single string.
type stringList []string

// UnmarshalYAML accepts a scalar or a sequence.
func (w *stringList) UnmarshalYAML(decode func(any) error) error {
	var one string
	if decode(&one) == nil {
		*w = stringList{one}
		return nil
	}
	return decode((*[]string)(w))
}
