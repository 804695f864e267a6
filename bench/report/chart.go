package report

import (
	"fmt"
	"html"
	"io"
	"math"
	"slices"
	"strings"
)

// The chart's dimensions, in pixels.
const (
	chartWidth  = 800
	labelRight  = 375 // the right edge of the row titles
	parityX     = 570 // the position of the ratio 1
	decadeWidth = 135 // the length of a bar for a factor of ten
	maxBarWidth = 180 // longer bars are truncated; their labels show the real ratio
	headerSize  = 52
	rowHeight   = 20
)

// WriteChart writes an SVG bar chart of Strata's ratios to ZooKeeper in the README's rows. The
// scale is logarithmic, so that winning and losing by the same factor give bars of the same length.
func WriteChart(w io.Writer, r *Run) error {
	var bars strings.Builder
	y := headerSize
	for _, row := range slices.Concat(r.headlineRows(), r.mainLosses()) {
		s, ok := summarize(r.advantage(row, ZooKeeper))
		if !ok {
			continue
		}
		width := min(math.Abs(math.Log10(s.Median))*decadeWidth, maxBarWidth)
		x, labelX, color := float64(parityX), parityX+width+5, "#2b6cb0"
		if s.Median < 1 {
			x, labelX, color = parityX-width, parityX+5, "#c05621"
		}
		title := html.EscapeString(plainTitles[row.key()])
		fmt.Fprintf(&bars, `<text x="%d" y="%d" text-anchor="end">%s</text>
<rect x="%.1f" y="%d" width="%.1f" height="14" fill="%s"/>
<text x="%.1f" y="%d">%s×</text>
`, labelRight, y+11, title, x, y, width, color, labelX, y+11, FormatNumber(s.Median))
		y += rowHeight
	}
	_, err := fmt.Fprintf(w, `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" font-family="sans-serif" font-size="12" fill="#1a202c">
<rect width="%[1]d" height="%[2]d" fill="#ffffff"/>
<text x="12" y="20" font-size="14" font-weight="bold">Strata relative to ZooKeeper (logarithmic scale)</text>
<text x="%[3]d" y="42" dx="-8" text-anchor="end" fill="#c05621">ZooKeeper is better</text>
<text x="%[3]d" y="42" dx="8" fill="#2b6cb0">Strata is better</text>
%[4]s<path d="M%[3]d 32V%[5]d" stroke="#4a5568"/>
</svg>
`, chartWidth, y+8, parityX, bars.String(), y)
	return err
}
