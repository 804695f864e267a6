package admin

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/document"
)

const (
	// maxPreviewBytes limits the two texts of a preview together. page/edit.js has the same limit.
	maxPreviewBytes = 8 << 20
	// maxPreviewLines limits the lines of a preview, which the browser must render.
	maxPreviewLines = 500
)

// previewEdit serves POST /page/diff?split=N, so that the console shows the same diff before a
// write as the history does afterward. The body has N bytes of the old text, and then the new text.
func previewEdit(w http.ResponseWriter, r *http.Request) {
	texts, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxPreviewBytes))
	if err != nil {
		httpjson.Error(w,
			httpjson.BadRequest("read the texts to compare, of up to %d bytes: %w", maxPreviewBytes, err))
		return
	}
	split, err := strconv.Atoi(r.URL.Query().Get("split"))
	if err != nil || split < 0 || split > len(texts) {
		httpjson.Text(w, http.StatusBadRequest, "the split parameter must be the old text's size in bytes")
		return
	}

	diff := document.Diff("old", "new", texts[:split], texts[split:])
	lines := strings.SplitAfterN(diff, "\n", maxPreviewLines+1)
	if rest := &lines[len(lines)-1]; *rest != "" {
		*rest = fmt.Sprintf("@ lines not shown: %d\n", strings.Count(*rest, "\n"))
	}
	httpjson.Send(w, http.StatusOK, "text/plain; charset=utf-8", []byte(strings.Join(lines, "")))
}
