package webhook

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/cmd/internal/retryafter"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/transport/admin"
)

const (
	postWithin = 10 * time.Second
	maxReason  = 100 // bytes of a server's own words
)

// refusal is an answer of a server that has not taken an event.
type refusal struct {
	host       string
	status     int
	reason     string
	retryAfter time.Duration
}

func (r *refusal) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("%s answers with status %d: %s", r.host, r.status, r.reason), ": ")
}

// post sends one event. Its errors do not have the URL, which may be a secret.
func (s *Service) post(ctx context.Context, h *records.Webhook, e *records.Event) error {
	ctx, cancel := context.WithTimeout(ctx, postWithin)
	defer cancel()
	request, err := s.request(ctx, h, e)
	if err != nil {
		s.Failed.Add(1)
		return fmt.Errorf("its URL cannot be used; add it again: %w", withoutURL(err))
	}
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	client := http.Client{Transport: s.o.Transport, CheckRedirect: noRedirect}
	response, err := client.Do(request)
	if err != nil {
		s.Failed.Add(1)
		return fmt.Errorf("%s does not answer: %w", h.Host, withoutURL(err))
	}
	defer response.Body.Close()
	if response.StatusCode/100 == 2 {
		s.Taken.Add(1)
		return nil
	}
	s.Failed.Add(1)
	body, _ := io.ReadAll(io.LimitReader(response.Body, 4096)) // a part is enough
	pause := retryafter.Pause(response.Header, s.now(), giveUpAfter)
	return &refusal{h.Host, response.StatusCode, reasonIn(body, request.URL), pause}
}

func withoutURL(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}

// reasonIn returns the cause in the body of a refusal, fit for a terminal and for the log. Servers may repeat the URL in it.
func reasonIn(body []byte, to *url.URL) string {
	text := strings.TrimSpace(string(body))
	var fields struct{ Message, Error string }
	if json.Unmarshal(body, &fields) == nil {
		text = cmp.Or(fields.Message, fields.Error, text)
	}
	if strings.HasPrefix(text, "<") { // a page
		return ""
	}
	for _, secret := range secretsOf(to) {
		text = strings.ReplaceAll(text, secret, "...")
	}
	text = strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' || strings.ContainsRune(`<>&"\`, r) { // these would grow in JSON
			return ' '
		}
		return r
	}, text)
	text = strings.Join(strings.Fields(text), " ")
	return text[:min(len(text), maxReason)]
}

// secretsOf returns the parts of a URL that may be a secret, as they are sent and decoded.
func secretsOf(u *url.URL) (secrets []string) {
	password, _ := u.User.Password()
	query, _ := url.QueryUnescape(u.RawQuery)
	all := strings.Join([]string{u.EscapedPath(), u.Path, u.RawQuery, query, u.User.Username(), password}, "/")
	for part := range strings.FieldsFuncSeq(all, func(r rune) bool { return strings.ContainsRune("/&=", r) }) {
		isCommon := part == "hooks" || part == "webhooks" || part == "webhook" || part == "services"
		if len(part) > 3 && !isCommon {
			secrets = append(secrets, part)
		}
	}
	return secrets
}

func (s *Service) request(ctx context.Context, h *records.Webhook, e *records.Event) (*http.Request, error) {
	to, err := s.targetOf(h)
	if err != nil {
		return nil, err
	}
	now := s.now()
	m, err := render(to.format(), e, now)
	if err != nil {
		return nil, err
	}
	var signatures []string
	for _, secret := range to.secrets(now) {
		signer, err := standardwebhooks.NewWebhook(secret)
		if err != nil {
			return nil, err
		}
		signature, err := signer.Sign(e.ID, now, m.body)
		if err != nil {
			return nil, err
		}
		signatures = append(signatures, signature)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, to.URL, bytes.NewReader(m.body))
	if err != nil {
		return nil, err
	}
	if to.format() == admin.FormatDiscord { // that path takes Slack's form, which cannot turn mentions off
		request.URL.Path = strings.TrimSuffix(strings.TrimSuffix(request.URL.Path, "/"), "/slack")
	}
	request.Close = true // events are rare
	request.Header = m.header
	request.Header.Set("User-Agent", "rootd/"+build.Current().Version)
	request.Header.Set(standardwebhooks.HeaderWebhookID, e.ID)
	request.Header.Set(standardwebhooks.HeaderWebhookTimestamp, strconv.FormatInt(now.Unix(), 10))
	request.Header.Set(standardwebhooks.HeaderWebhookSignature, strings.Join(signatures, " "))
	return request, nil
}
