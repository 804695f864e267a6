package eventual

import (
	"bytes"
	"testing"

	"github.com/klauspost/compress/zstd"
)

func TestSyncResponseIsCompressedOnlyOnRequest(t *testing.T) {
	tier := openStandalone(t)
	tier.replicator.mergeAndLearn(instances(1000), nil)
	for _, accepts := range []bool{false, true} {
		b, err := encode(&message{acceptsZstd: accepts})
		if err != nil {
			t.Fatal(err)
		}
		request, err := decode(b)
		if err != nil {
			t.Fatal(err)
		}
		if b, err = tier.replicator.handleSync(request); err != nil {
			t.Fatal(err)
		}
		if got := bytes.HasPrefix(b, []byte(zstdMagic)); got != accepts {
			t.Errorf("compressed = %v, want %v", got, accepts)
		}
		if b, err = decompressResponse(b); err != nil {
			t.Fatal(err)
		}
		if x, err := decode(b); err != nil || len(x.records) != 1000 {
			t.Errorf("decode() = %v, want 1000 records", err)
		}
	}
}

func TestOversizedCompressedResponseIsRejected(t *testing.T) {
	w, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	if b, err := decompressResponse(w.EncodeAll(make([]byte, maxCompressed+1), nil)); err == nil {
		t.Errorf("decompressResponse() = %d bytes, want an error", len(b))
	}
}
