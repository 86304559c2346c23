package geodb

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const (
	maxSize        = 512 << 20 // bytes; the largest City databases have a quarter of it
	downloadWithin = 15 * time.Minute
	// monthVariable stands for the year and the month in a URL, because DB-IP has a new file each month.
	monthVariable = "{month}"
)

var errNotFound = errors.New("404 Not Found")

// download gets a database. Its errors do not quote the URL, which may hold a secret.
func download(ctx context.Context, link string, now time.Time) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, downloadWithin)
	defer cancel()
	inMonth := func(t time.Time) string { return strings.ReplaceAll(link, monthVariable, t.Format("2006-01")) }
	now = now.UTC()
	file, err := get(ctx, inMonth(now))
	if errors.Is(err, errNotFound) && strings.Contains(link, monthVariable) { // that of this month is not there yet
		file, err = get(ctx, inMonth(now.AddDate(0, 0, -now.Day())))
	}
	if quoting, ok := errors.AsType[*url.Error](err); ok {
		err = quoting.Err
	}
	if err != nil {
		return nil, fmt.Errorf("download: %w", err)
	}
	return file, nil
}

func get(ctx context.Context, link string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, link, nil)
	if err != nil {
		return nil, err
	}
	req.Close = true // the next download is a day away
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
		return unpack(resp.Body)
	case http.StatusNotFound:
		return nil, errNotFound
	}
	return nil, fmt.Errorf("%d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
}

// unpack reads a database that may be compressed with gzip, and may be in a tar file, as vendors publish them.
func unpack(r io.Reader) ([]byte, error) {
	const tarMagicAt = 257
	in := bufio.NewReader(r)
	if head, _ := in.Peek(2); bytes.Equal(head, []byte{0x1f, 0x8b}) {
		unzipped, err := gzip.NewReader(in)
		if err != nil {
			return nil, fmt.Errorf("unpack: %w", err)
		}
		in = bufio.NewReader(io.LimitReader(unzipped, 2*maxSize))
	}
	r = in
	if head, _ := in.Peek(tarMagicAt + len("ustar")); bytes.HasSuffix(head, []byte("ustar")) {
		files := tar.NewReader(in)
		for r = files; ; {
			if h, err := files.Next(); err != nil {
				return nil, fmt.Errorf("find a file .mmdb in the tar file: %w", err)
			} else if strings.HasSuffix(h.Name, ".mmdb") {
				break
			}
		}
	}
	file, err := io.ReadAll(io.LimitReader(r, maxSize+1))
	if err == nil && len(file) > maxSize {
		err = fmt.Errorf("the database has more than %d MiB", maxSize>>20)
	}
	return file, err
}
