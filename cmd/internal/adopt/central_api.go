package adopt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/rootd/rootd/cmd/internal/retryafter"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// The APIs of ZeroTier Central.
const (
	LegacyCentral = "https://api.zerotier.com/api/v1"
	NewCentral    = "https://central.zerotier.com/api/v2"
)

const (
	requestsPerSecond = 10 // half of what a free plan allows
	requestWithin     = 2 * time.Minute
	triesPerRequest   = 5
	longestPause      = time.Minute
	maxAnswer         = 512 << 20
)

// CentralAPI reads the networks of an account. It sends only GET requests.
type CentralAPI struct {
	// Network is the one that its URL names, or 0.
	Network vl2.NetworkID
	// Transport may be nil.
	Transport http.RoundTripper

	base    string
	query   string // for the list of networks, such as the organization
	token   string
	limiter *rate.Limiter
}

var networkInPath = regexp.MustCompile(`/networks?(?:/([0-9a-f]{16})(?:/.*)?)?$`)

// NewCentralAPI takes the URL of an API, or one that a browser shows for Central.
func NewCentralAPI(address, token string) (*CentralAPI, error) {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.User != nil {
		return nil, fmt.Errorf("that is not the URL of Central: use %s, or for the new Central %s", LegacyCentral, NewCentral)
	}
	ip, _ := netip.ParseAddr(u.Hostname()) // it may be a name
	if u.Scheme != "https" && !ip.IsLoopback() && u.Hostname() != "localhost" {
		return nil, errors.New("the token would cross the network in the clear: use https://")
	}
	api := &CentralAPI{token: token, query: u.RawQuery, limiter: rate.NewLimiter(requestsPerSecond, 1)}
	path := strings.TrimSuffix(u.Path, "/")
	if match := networkInPath.FindStringSubmatch(path); match != nil {
		path = strings.TrimSuffix(path, match[0])
		api.Network, _ = vl2.ParseNetworkID(match[1]) // it may be missing
	}
	switch strings.ToLower(u.Host) {
	case "my.zerotier.com", "api.zerotier.com":
		api.base = LegacyCentral
	case "central.zerotier.com":
		api.base = NewCentral
	default:
		api.base = u.Scheme + "://" + u.Host + cmp.Or(path, "/api/v1")
	}
	return api, nil
}

func (api *CentralAPI) isNew() bool { return strings.HasSuffix(api.base, "/v2") }

// List returns the networks, without their members.
func (api *CentralAPI) List(ctx context.Context) ([]*CentralNetwork, error) {
	address := strings.TrimSuffix(api.base+"/network?"+api.query, "?")
	if api.Network != 0 {
		address = api.base + "/network/" + api.Network.String()
	}
	var answers CentralFiles
	if err := api.get(ctx, address, &answers); err != nil {
		return nil, err
	}
	if len(answers.networks) == 0 {
		return nil, errors.New("the account of this token has no network at Central")
	}
	return answers.Networks()
}

// Read returns a network with its members and rules.
func (api *CentralAPI) Read(ctx context.Context, id vl2.NetworkID) (*CentralNetwork, error) {
	var answers CentralFiles
	path := "/network/" + id.String()
	for _, address := range []string{api.base + path, api.base + path + "/member"} {
		if err := api.get(ctx, address, &answers); err != nil {
			return nil, err
		}
	}
	if api.isNew() {
		// That part of the API is in beta, and not in every plan. The network then says that its rules are missing.
		err := api.get(ctx, api.base+"beta"+path+"/flow-rule", &answers)
		if refused, ok := errors.AsType[*statusError](err); err != nil && (!ok || refused.mayPass()) {
			return nil, err
		}
	}
	all, err := answers.Networks()
	if err != nil {
		return nil, err
	}
	if len(all) != 1 || all[0].ID != id {
		return nil, fmt.Errorf("the request for network %s has returned another one", id)
	}
	return all[0], nil
}

// statusError is a refusal of Central.
type statusError struct {
	address    string
	status     int
	retryAfter time.Duration
}

func (e *statusError) Error() string {
	return fmt.Sprintf("%s answers with status %d (%s)", e.address, e.status, http.StatusText(e.status))
}

func (e *statusError) mayPass() bool {
	return e.status == http.StatusTooManyRequests || e.status >= http.StatusInternalServerError
}

func (e *statusError) Hint() string {
	switch {
	case e.mayPass():
		return "nothing was changed: try again later"
	case e.status == http.StatusUnauthorized || e.status == http.StatusForbidden:
		return "check the token and its rights: one from Account at my.zerotier.com is for " + LegacyCentral +
			", the key of a service account for " + NewCentral
	}
	return "check the URL, and the ID of the network"
}

// get adds an answer. It tries again while Central is busy or out of reach.
func (api *CentralAPI) get(ctx context.Context, address string, to *CentralFiles) error {
	backoff := wait.Backoff{First: time.Second, Max: longestPause}
	pause := backoff.First
	for try := 1; ; try++ {
		body, err := api.request(ctx, address)
		if err == nil {
			return to.Add(address, body)
		}
		if refused, ok := errors.AsType[*statusError](err); ok {
			if !refused.mayPass() {
				return err
			}
			pause = max(pause, refused.retryAfter)
		}
		if try == triesPerRequest || !wait.For(ctx, pause) {
			return err
		}
		pause = backoff.Next(pause)
	}
}

func (api *CentralAPI) request(ctx context.Context, address string) ([]byte, error) {
	if err := api.limiter.Wait(ctx); err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	scheme := "token "
	if api.isNew() {
		scheme = "Bearer "
	}
	request.Header.Set("Authorization", scheme+api.token)
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse } // it could take the token elsewhere
	client := http.Client{Transport: api.Transport, Timeout: requestWithin, CheckRedirect: noRedirect}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, &statusError{address, response.StatusCode, retryafter.Pause(response.Header, time.Now(), longestPause)}
	}
	return io.ReadAll(io.LimitReader(response.Body, maxAnswer))
}
