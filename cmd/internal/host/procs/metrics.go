package procs

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// Metrics is the page of metrics of a member.
type Metrics string

// Metrics fetches the member's metrics.
func (m *Member) Metrics(ctx context.Context) (Metrics, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, m.URL("/metrics"), http.NoBody)
	if err != nil {
		return "", err
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	return Metrics(page), err
}

// Value returns the value of a series, whose name includes its labels. A missing series is an error.
func (m Metrics) Value(series string) (value float64, err error) {
	_, rest, _ := strings.Cut(string(m), "\n"+series+" ")
	if _, err := fmt.Sscan(rest, &value); err != nil {
		return 0, fmt.Errorf("read the metric %s: %w", series, err)
	}
	return value, nil
}
