package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/safefs"
)

// S3Options name a bucket of an S3-compatible store.
type S3Options struct {
	Endpoint string // http:// or https://, host, port and path
	Region   string // "": the store is asked
	Bucket   string // must exist
	Prefix   string // of all names, without a slash at either end; "": none
	// AccessKey and SecretKey are the credentials. Without them those of the environment and the machine are used.
	AccessKey, SecretKey string
	SessionToken         string        // of temporary credentials
	Scratch              string        // directory where archives are written and verified before they are sent
	Silence              time.Duration // timeout of a connection without traffic; 0: a minute
}

// S3 is a store in a bucket. An archive is written to the scratch directory first, so that only verified archives are sent, in parts that can
// be sent again. The bucket shows an object only when it is complete.
type S3 struct {
	o      S3Options
	client *minio.Client
	wire   *signedWatch
	folder bool // see [Folder]
	below  bool // see [belowPath]
}

var _ Store = (*S3)(nil)

// NewS3 returns a store in a bucket. It does not connect.
func NewS3(o S3Options) (*S3, error) {
	u, err := parseEndpoint(o.Endpoint, o.Bucket)
	if err != nil {
		return nil, err
	}
	secure := u.Scheme == "https"
	transport, err := newTransport(secure, cmp.Or(o.Silence, time.Minute))
	if err != nil {
		return nil, fmt.Errorf("s3 endpoint %s: %w", o.Endpoint, err)
	}
	wire := &signedWatch{next: transport}
	mo := &minio.Options{Secure: secure, Region: o.Region, Transport: wire, MaxRetries: 3, Creds: o.credentials()}
	if u.Path != "" {
		wire.next = &belowPath{next: transport, path: u.Path, credentials: mo.Creds}
		mo.BucketLookup = minio.BucketLookupPath
	}
	client, err := minio.New(u.Host, mo)
	if err != nil {
		return nil, fmt.Errorf("s3 endpoint %s: %w", o.Endpoint, err)
	}
	return &S3{o: o, client: client, wire: wire, below: u.Path != ""}, nil
}

// signedWatch notes whether requests are signed. If the client finds no credentials, it goes on without them and does not report that.
type signedWatch struct {
	next     http.RoundTripper
	unsigned atomic.Bool // the last request
}

func (w *signedWatch) RoundTrip(r *http.Request) (*http.Response, error) {
	w.unsigned.Store(r.Header.Get("Authorization") == "")
	return w.next.RoundTrip(r)
}

// newTransport returns the client's usual transport, with connections that fail when the store is silent: HTTP has no limit for a body that
// stops half way.
func newTransport(secure bool, silence time.Duration) (*http.Transport, error) {
	t, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	dial := t.DialContext
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &conn{c, silence}, nil
	}
	return t, nil
}

// conn is a connection that fails when nothing is read or written for some time.
type conn struct {
	net.Conn
	silence time.Duration
}

func (c *conn) Read(b []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(c.silence)); err != nil {
		return 0, err
	}
	return c.Conn.Read(b)
}

// Write also extends the deadline of the read that waits for the answer.
func (c *conn) Write(b []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(c.silence)); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

func (s *S3) Put(ctx context.Context, name string, write func(io.Writer) error) error {
	if s.folder {
		return s.putFile(ctx, name, write)
	}
	if err := safefs.Mkdir(s.o.Scratch, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	local := filepath.Join(s.o.Scratch, "outgoing"+suffix)
	defer safefs.Remove(local)
	f, err := snapshot.Create(local)
	if err != nil {
		return err
	}
	if err := fill(f, write); err != nil {
		return err
	}
	s.removePartial(ctx, name)
	upload := s.uploadOptions()
	upload.ContentType = "application/x-tar"
	_, err = s.client.FPutObject(ctx, s.o.Bucket, s.key(name), local, upload)
	return s.explain(err)
}

func (s *S3) uploadOptions() minio.PutObjectOptions {
	return minio.PutObjectOptions{
		SendContentMd5:       true,    // a bucket with Object Lock refuses an upload without a checksum, and MD5 is the one that all stores know
		DisableContentSha256: s.below, // signatures within the body would depend on the one that belowPath replaces
	}
}

// removePartial removes unfinished uploads that a crash has left, for the same cluster as the archive name. They cost money, and object
// listings do not show them.
func (s *S3) removePartial(ctx context.Context, name string) {
	// If the store does not allow this, they stay.
	for u := range s.client.ListIncompleteUploads(ctx, s.o.Bucket, s.prefix(), false) {
		if u.Err == nil && sameCluster(strings.TrimPrefix(u.Key, s.prefix()), name) && time.Since(u.Initiated) > backupMax {
			_ = s.client.RemoveIncompleteUpload(ctx, s.o.Bucket, u.Key)
		}
	}
}

func (s *S3) key(name string) string { return path.Join(s.o.Prefix, name) }

func (s *S3) prefix() string {
	if s.o.Prefix == "" {
		return ""
	}
	return s.o.Prefix + "/"
}

func (s *S3) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	r, err := s.client.GetObject(ctx, s.o.Bucket, s.key(name), minio.GetObjectOptions{})
	if err != nil {
		return nil, s.explain(err)
	}
	return object{r, s}, nil
}

// object is an object that is being read. The first Read sends the request.
type object struct {
	*minio.Object
	s *S3
}

func (o object) Read(b []byte) (int, error) {
	n, err := o.Object.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		err = o.s.explain(err)
	}
	return n, err
}

func (s *S3) List(ctx context.Context) (files []File, err error) {
	for o := range s.client.ListObjects(ctx, s.o.Bucket, minio.ListObjectsOptions{Prefix: s.prefix()}) {
		if o.Err != nil {
			return nil, s.explain(o.Err)
		}
		if name := strings.TrimPrefix(o.Key, s.prefix()); name != "" && !strings.HasSuffix(name, "/") {
			files = append(files, File{name, o.Size})
		}
	}
	return files, ctx.Err()
}

func (s *S3) String() string { return s3Scheme + path.Join(s.o.Bucket, s.o.Prefix) }

// refusal is an answer of the store. The client's own error has only the message, which may be empty or vague.
type refusal struct {
	error
	status int
	code   string
}

func (r *refusal) Error() string {
	return fmt.Sprintf("the store answers %d %s: %v", r.status, r.code, r.error)
}

func (r *refusal) Unwrap() error { return r.error }

func (r *refusal) Is(target error) bool { return target == fs.ErrNotExist && r.code == "NoSuchKey" }

// explain adds a hint to the errors that operators cause.
func (s *S3) explain(err error) error {
	if err == nil {
		return nil
	}
	answer := minio.ToErrorResponse(err)
	code := answer.Code
	if answer.StatusCode != 0 {
		err = &refusal{err, answer.StatusCode, code}
	}
	switch {
	case code == "XMinioStorageFull", code == "XMinioAdminBucketQuotaExceeded", code == "QuotaExceeded":
		return fmt.Errorf("%s: %w (%w)", s, err, ErrFull)
	case code == "AccessDenied" && s.wire.unsigned.Load():
		return fmt.Errorf("%s: %w (no credentials were found: name a file with backup.s3_credentials or --s3-credentials, "+
			"or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY)", s, err)
	}
	hint := map[string]string{
		"NoSuchBucket":          "create the bucket",
		"NoSuchKey":             "rootctl backup list shows the backups in a store",
		"AccessDenied":          "the credentials need s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject",
		"ExpiredToken":          "the session token has expired: use new credentials, preferably permanent ones",
		"InvalidAccessKeyId":    "check the credentials",
		"SignatureDoesNotMatch": "check the secret key, the region and this machine's clock",
		"InvalidObjectState":    "the file is in cold storage: restore it there first, and exclude this prefix from the lifecycle rule",
		"RequestTimeTooSkewed":  "this machine's clock is wrong: set it",
	}[code]
	if hint == "" {
		return fmt.Errorf("%s: %w", s, err)
	}
	return fmt.Errorf("%s: %w (%s)", s, err, hint)
}
