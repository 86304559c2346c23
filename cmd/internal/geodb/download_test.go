package geodb

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

const database = "the database"

// A buffer takes every write, so the following helpers have no errors.

func zipped(file []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write(file)
	_ = w.Close()
	return b.Bytes()
}

func tarred(names ...string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range names {
		text := "a license"
		if strings.HasSuffix(name, ".mmdb") {
			text = database
		}
		_ = w.WriteHeader(&tar.Header{Name: name, Size: int64(len(text))})
		_, _ = w.Write([]byte(text))
	}
	_ = w.Close()
	return b.Bytes()
}

func TestDownload(t *testing.T) {
	files := map[string][]byte{
		"/plain": []byte(database), "/2026-02.gz": zipped([]byte(database)), "/maxmind": zipped(tarred("x/LICENSE.txt", "x/City.mmdb")),
		"/other": tarred("LICENSE.txt"), "/cut": zipped([]byte(database))[:20],
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if file, ok := files[r.URL.Path]; ok {
			_, _ = w.Write(file)
		} else if r.URL.Path == "/hangs-up" {
			panic(http.ErrAbortHandler)
		} else {
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	for path, want := range map[string]string{
		"/plain": database, "/maxmind": database, "/{month}.gz": database, // that of March is not there yet
		"/other": "find a file .mmdb", "/cut": "unexpected EOF", "/nothing": "404", "/hangs-up": "EOF",
	} {
		file, err := download(t.Context(), server.URL+path+"?license_key=hush", time.Date(2026, 3, 31, 0, 0, 0, 0, time.UTC))
		got := string(file)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) || strings.Contains(got, "hush") {
			t.Errorf("%s: %q, want %q", path, got, want)
		}
	}
}

func FuzzUnpack(f *testing.F) {
	f.Add(zipped(tarred("LICENSE.txt", "City.mmdb")))
	f.Add(tarred("City.mmdb"))
	f.Fuzz(func(t *testing.T, file []byte) {
		got, err := unpack(bytes.NewReader(file))
		if plain := !bytes.HasPrefix(file, []byte{0x1f, 0x8b}) && !bytes.Contains(file, []byte("ustar")); plain && (err != nil || !bytes.Equal(got, file)) {
			t.Errorf("a plain file is changed: %v", err)
		}
	})
}
