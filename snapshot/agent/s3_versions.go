package agent

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/minio/minio-go/v7"
)

// Remove deletes all versions of an object, because a bucket with versions would otherwise only hide it, or show an earlier version in its
// place. If the credentials may not do that, it hides the object, and leaves the rest to the bucket's lifecycle rules.
func (s *S3) Remove(ctx context.Context, name string) error {
	// Each round deletes the latest version. Unlike a list of the versions, that needs no further right.
	for deleted := ""; ; {
		o, err := s.client.StatObject(ctx, s.o.Bucket, s.key(name), minio.StatObjectOptions{})
		if deleted != "" && minio.ToErrorResponse(err).StatusCode == http.StatusNotFound {
			return nil
		}
		if err != nil || o.VersionID == "" || o.VersionID == deleted {
			break
		}
		if isLocked(&o) {
			return fmt.Errorf("%s: %w", s, ErrLocked)
		}
		err = s.removeVersion(ctx, &o)
		if isRefusal(err) {
			break
		} else if err != nil {
			return s.explain(err)
		}
		deleted = o.VersionID
	}
	return s.explain(s.client.RemoveObject(ctx, s.o.Bucket, s.key(name), minio.RemoveObjectOptions{}))
}

// RemoveOldVersions deletes the earlier versions of a file that is overwritten again and again. Versions that are locked, or that the
// credentials may not list or delete, stay without an error.
func (s *S3) RemoveOldVersions(ctx context.Context, name string) error {
	var old []minio.ObjectInfo // the latest first
	for o := range s.client.ListObjectsIter(ctx, s.o.Bucket, minio.ListObjectsOptions{Prefix: s.key(name), WithVersions: true}) {
		switch {
		case isRefusal(o.Err):
			return nil
		case o.Err != nil:
			return s.explain(o.Err)
		case o.Key == s.key(name) && !o.IsLatest && o.VersionID != "":
			old = append(old, o)
		}
	}
	for _, o := range slices.Backward(old) {
		err := s.removeVersion(ctx, &o)
		if isRefusal(err) {
			return nil // later versions are locked for longer
		} else if err != nil {
			return s.explain(err)
		}
	}
	return nil
}

func (s *S3) removeVersion(ctx context.Context, o *minio.ObjectInfo) error {
	return s.client.RemoveObject(ctx, s.o.Bucket, o.Key, minio.RemoveObjectOptions{VersionID: o.VersionID})
}

func isLocked(o *minio.ObjectInfo) bool {
	until, _ := time.Parse(time.RFC3339, o.Metadata.Get("X-Amz-Object-Lock-Retain-Until-Date")) // zero without a lock
	return time.Now().Before(until) || o.Metadata.Get("X-Amz-Object-Lock-Legal-Hold") == "ON"
}

// isRefusal reports whether the store does not allow or support a request, so that repeating it is useless.
func isRefusal(err error) bool {
	status := minio.ToErrorResponse(err).StatusCode
	return status/100 == 4 || status == http.StatusNotImplemented
}
