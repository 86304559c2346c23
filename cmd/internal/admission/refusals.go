package admission

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

// RefusalAuthor is the author of the records about refused sign-ins, in rootctl changes. Strangers cause them, so they share one name, and
// with it one share of the audit log.
const RefusalAuthor = "the sign-in page"

// Audit is the record of changes.
type Audit interface {
	admin.ChangeFinder
	Record(ctx context.Context, by, what string)
}

// NoteRefusal records that a person was refused, with all that the provider has said. place is where, such as "the console".
func (a *Service) NoteRefusal(ctx context.Context, who *Person, place string) {
	if name := barredAs(a.records.Now(), who); name != "" {
		a.noteRefusal(ctx, who, place, "blocked as "+name)
		return
	}
	causes := []string{"no rule matches"}
	if who.NeedsOrganization && who.Organization != "" {
		causes = append(causes, "its organization is "+who.Organization)
	}
	causes = append(causes, who.notes...)
	if len(who.sentGroups) > 0 { // last, because a record is short and the list may be long
		causes = append(causes, "its groups are "+strings.Join(who.sentGroups, ", "))
	}
	a.noteRefusal(ctx, who, place, strings.Join(causes, "; "))
}

func (a *Service) noteRefusal(ctx context.Context, who *Person, place, why string) {
	a.o.Logger.Warn("a sign-in was refused", "name", titleOf(&who.Profile), "to", place, "reason", fmt.Sprintf("%.4000s", why))
	if a.refusals.Allow() {
		a.o.Audit.Record(ctx, RefusalAuthor, fmt.Sprintf("refused %s for %s: %s", titleOf(&who.Profile), place, why))
	}
}

// NoteFailure records that the provider has not confirmed anybody. That needs no account, so fewer of these are recorded.
func (a *Service) NoteFailure(ctx context.Context, err error) {
	why := fmt.Sprintf("%.300v", err)
	a.o.Logger.Warn("a sign-in has failed at the provider", "error", why)
	if a.failures.Allow() {
		a.o.Audit.Record(ctx, RefusalAuthor, "refused somebody whom the provider has not confirmed: "+why)
	}
}

// lastRefusals returns the refusals that rootctl sign-in status shows.
func (a *Service) lastRefusals(ctx context.Context) ([]admin.ChangeRecord, error) {
	const most, within = 5, 7 * 24 * time.Hour
	if a.Provider() == nil {
		return nil, nil
	}
	return a.o.Audit.FindChanges(ctx, &admin.ChangeQuery{By: RefusalAuthor, WithinSeconds: int(within.Seconds()), Limit: most})
}
