package rollout

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/recipe/stage"
)

// Stage selects the hosts that receive a release next, in addition to those of earlier stages. A
// host is selected if it matches any of the fields.
type Stage struct {
	Percent float64  // percentage of the hosts that use the values; selects at least one
	Hosts   []string // host names
	Labels  []string // host labels, as key=value
}

// ParseStage parses a comma-separated list of a percentage, host names and labels, such as "10%",
// "web-1,web-2" or "zone=b". The list describes one stage, so a second percentage is an error.
func ParseStage(text string) (Stage, error) {
	s, percentages, err := parseStage(text)
	// In "1,10,100%", the numbers would be host names without any effect.
	omitsSigns := s.Percent == 100 && slices.ContainsFunc(s.Hosts, isNumber)
	if err == nil && (percentages > 1 || omitsSigns) {
		err = fmt.Errorf(`stage %q has several percentages: give each its own stage, as in "--stage 1%% --stage 10%%", or "stage: [1%%, 10%%]" in a release file`, text)
	}
	if err == nil && slices.ContainsFunc(s.Labels, lacksValue) {
		err = fmt.Errorf("stage %q has a label without a value: want one such as zone=b", text)
	}
	return s, err
}

func lacksValue(label string) bool {
	_, value, _ := strings.Cut(label, "=")
	return value == ""
}

func isNumber(word string) bool {
	_, err := strconv.ParseFloat(word, 64)
	return err == nil
}

// parseStage parses a stage and counts its percentages, of which the last applies.
func parseStage(text string) (s Stage, percentages int, err error) {
	for word := range strings.SplitSeq(text, ",") {
		word = strings.TrimSpace(word)
		share, isShare := strings.CutSuffix(word, "%")
		key, _, isLabel := strings.Cut(word, "=")
		switch {
		case isShare:
			percentages++
			s.Percent, err = strconv.ParseFloat(strings.TrimSpace(share), 64)
			if err != nil || !(s.Percent > 0 && s.Percent <= 100) {
				return s, 0, fmt.Errorf("stage %q: want a percentage above 0%% and up to 100%%",
					text)
			}
		case word == "" || isLabel && key == "":
			return s, 0, fmt.Errorf("stage %q: want a percentage (10%%), host names (web-1,web-2) or a label (zone=b)", text)
		case isLabel:
			s.Labels = append(s.Labels, word)
		default:
			s.Hosts = append(s.Hosts, word)
		}
	}
	return s, percentages, nil
}

// String returns the stage in the format that [ParseStage] accepts.
func (s Stage) String() string {
	stringList := slices.Concat(s.Hosts, s.Labels)
	if s.Percent > 0 {
		stringList = append(stringList, strconv.FormatFloat(s.Percent, 'g', -1, 64)+"%")
	}
	return strings.Join(stringList, ",")
}

// MarshalText implements encoding.TextMarshaler.
func (s Stage) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. It accepts a label without a value, and uses
// the last of several percentages, so that every stored [Record] stays readable. Use [ParseStage]
// for a new release.
func (s *Stage) UnmarshalText(text []byte) (err error) {
	*s, _, err = parseStage(string(text))
	return err
}

// audience returns the canary hosts that the stage selects. Each host name hashes to a number
// between 0 and 1, and a percentage selects the hosts whose hash is below a threshold. Only hosts
// with a hash below sample send reports, and points holds their sorted hashes.
func (s *Stage) audience(points []float64, sample float64) stage.Audience {
	a := stage.Audience{Hosts: s.Hosts, Labels: s.Labels}
	if s.Percent == 0 {
		return a
	}
	share := s.Percent / 100
	// Select an exact number of hosts if enough of them have reported. Otherwise, use the
	// percentage as the threshold for the host name hashes, which is approximate.
	switch n := max(1, int(math.Round(share*fleet(points, sample)))); {
	case share == 1:
		a.Below = 1
	case n < len(points):
		a.Below = (points[n-1] + points[n]) / 2
	case sample == 1:
		a.Below = 1
	default:
		a.Below = share
	}
	return a
}

// fleet estimates the total number of hosts, given those that report and the fraction of hosts that
// is asked to report.
func fleet(points []float64, sample float64) float64 { return float64(len(points)) / sample }
