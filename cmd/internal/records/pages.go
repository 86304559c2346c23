package records

import (
	"cmp"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
)

// PublicPages has the name of the public pages. It stays, because the DNS and the provider of sign-in know the present one.
var PublicPages = declareSingle(Stays, Collection[Pages]{
	Name: "pages", Noun: "name of the portal", Level: asDocuments,
	Describe: func(p *Pages) string { return parts(cmp.Or(p.URL, "none"), when(p.ACME != nil, "by ACME")) },
})

// Pages are the settings of the public pages.
type Pages struct {
	admin.Pages
	Set int64 `json:"set"` // when, in ms
}

// ACMEFiles are the files of certmagic: accounts, keys and certificates.
var ACMEFiles = declare(Bookkeeping, Collection[ACMEFile]{
	Name: record.ACMEFiles, Noun: "file of ACME", Level: asDocuments, Limit: 100,
	SealedAs: func(path string) string { return path },
})

// ACMEFile is a file. Its key is its path.
type ACMEFile struct {
	Row
	Sealed   Sealed    `json:"sealed"`
	Modified time.Time `json:"modified"`
}

// ACMEOutcome is the result of the last order of a certificate, so that each member can show it.
var ACMEOutcome = declareSingle(Bookkeeping, Collection[Outcome]{Name: "acme", Noun: "result of ACME", Level: asDocuments})

// Outcome is the result of an order.
type Outcome struct {
	Placed  int64  `json:"placed,omitempty"` // [Pages.Set] of its order
	Failure string `json:"failure,omitempty"`
}

// ACMERetry is the pause after a failed order, so that a new leader keeps it.
var ACMERetry = declareSingle(Bookkeeping, Collection[Retry]{Name: "acme.retry", Noun: "pause of ACME", Level: fsm.RecordsLevel})

// Retry is the pause after a failure.
type Retry struct {
	Placed  int64 `json:"placed,omitempty"`   // [Pages.Set] of its order
	Pause   int64 `json:"pause,omitempty"`    // in ms; the next failure doubles it
	RetryAt int64 `json:"retry_at,omitempty"` // in ms since 1970
}
