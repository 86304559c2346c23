package agent

import (
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/signer"
)

// parseEndpoint returns the endpoint without a slash at its end. Some providers show the endpoint with the bucket as its last part, which
// is removed, because each request adds it.
func parseEndpoint(endpoint, bucket string) (*url.URL, error) {
	u, err := url.Parse(endpoint)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.User != nil {
		return nil, fmt.Errorf("s3 endpoint %q: want https://HOST, with :PORT and /PATH if the server needs them", endpoint)
	}
	u.Path = strings.TrimSuffix(strings.TrimRight(u.Path, "/"), "/"+bucket)
	return u, nil
}

// belowPath sends requests to a server whose API begins below a path, which the client library does not support. The signature covers
// the whole path, as in Amazon's SDKs, so each request is signed again.
type belowPath struct {
	next        http.RoundTripper
	path        string
	credentials *credentials.Credentials
}

var signedRegion = regexp.MustCompile(`/\d{8}/([^/]*)/s3/aws4_request`)

func (t *belowPath) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Path, r.URL.RawPath = t.path+r.URL.Path, ""
	scope := signedRegion.FindStringSubmatch(r.Header.Get("Authorization"))
	if scope == nil {
		return t.next.RoundTrip(r)
	}
	keys, err := t.credentials.GetWithContext(nil) // cached: the client has just signed with them
	if err != nil {
		return nil, err
	}
	return t.next.RoundTrip(signer.SignV4(*r, keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken, scope[1]))
}
