package console

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/human"
)

// inputError is invalid input in a form. It unwraps to the answer for the browser, and to its cause.
type inputError struct{ cause error }

func (e *inputError) Error() string { return e.cause.Error() }

func (e *inputError) Unwrap() []error {
	return []error{&admin.Error{Status: http.StatusBadRequest, Why: e.cause.Error()}, e.cause}
}

// badInput returns the error for invalid input in a form.
func badInput(err error) error { return &inputError{err} }

// fieldError is an error in one field of a form.
type fieldError struct {
	field string
	error
}

func (e *fieldError) Unwrap() error { return e.error }

// inField says which field has caused an error. It returns nil if there is no error.
func inField(field string, err error) error {
	if err == nil {
		return nil
	}
	return &fieldError{field, err}
}

// fieldOf returns the name of the field that the page marks for an error, or "". The log refuses values without knowing the form, so for
// such an error it is the field that the message calls invalid, or else the one whose value it quotes.
func fieldOf(err error, form url.Values) (field string) {
	if known, ok := errors.AsType[*fieldError](err); ok {
		return known.field
	}
	message, longest := strings.ToLower(err.Error()), 2
	for _, name := range slices.Sorted(maps.Keys(form)) {
		value := strings.ToLower(strings.TrimSpace(form.Get(name)))
		switch {
		case slices.Contains([]string{"do", reviewField, planField, "revision", "network", "device"}, name), value == "on":
			// no message is about these
		case strings.Contains(message, "invalid "+name):
			return name
		case len(value) > longest && strings.Contains(message, value):
			field, longest = name, len(value)
		}
	}
	return field
}

// readNumber reads a field with a number of some bits. what names it in the error.
func readNumber(form url.Values, field, what string, bits int) (uint64, error) {
	number, err := strconv.ParseUint(strings.TrimSpace(form.Get(field)), 10, bits)
	if err != nil {
		return 0, inField(field, fmt.Errorf("%s must be a whole number below %d", what, uint64(1)<<bits))
	}
	return number, nil
}

// parseSeconds refuses 6M and the like, because a form cannot warn of a value that it has saved.
func parseSeconds(text string) (uint32, error) {
	if _, err := human.ParseDuration(text); errors.Is(err, human.ErrAmbiguous) {
		return 0, err
	}
	return admin.ParseSeconds(text)
}

func readSeconds(form url.Values, field string) (uint32, error) {
	seconds, err := parseSeconds(form.Get(field))
	return seconds, inField(field, err)
}

// readAccessEnd also takes a date, which ends at midnight in UTC.
func readAccessEnd(form url.Values, field string) (uint32, error) {
	seconds, err := admin.ParseAccessEnd(form.Get(field), time.Now().UTC())
	return seconds, inField(field, err)
}

func readTags(n *admin.Network, form url.Values, field string) ([]admin.DeviceTag, error) {
	tags, err := admin.ReadAll(admin.SplitTags(form.Get(field)), n.FindTag)
	return tags, inField(field, err)
}

// choice is an option of a list in a form.
type choice struct{ Value, Label string }

// choices returns the options of a filter of devices.
func choices(filter string) (all []choice) {
	var values []string
	switch filter {
	case "offline-for":
		return []choice{{"1h", "1 hour"}, {"1d", "1 day"}, {"7d", "1 week"}, {"30d", "30 days"}, {"90d", "90 days"}, {"365d", "1 year"}}
	case "system":
		values = []string{"Linux", "Windows", "macOS", "Android", "iOS", "BSD"}
	case "state":
		values = admin.DeviceStates()
	case "sort":
		for _, order := range admin.DeviceOrders() {
			label := strings.NewReplacer("-", " ", "ip", "IP").Replace(order)
			all = append(all, choice{order, label}, choice{"-" + order, label + ", reversed"})
		}
	}
	return append(all, plainChoices(values)...)
}

func plainChoices(values []string) (all []choice) {
	for _, value := range values {
		all = append(all, choice{value, value})
	}
	return all
}

// withChoice adds the value in a URL to a list that lacks it, so that the form shows the filter that is in effect.
func withChoice(all []choice, value string) []choice {
	if value == "" || slices.ContainsFunc(all, func(c choice) bool { return c.Value == value }) {
		return all
	}
	return append(all, choice{value, value})
}
