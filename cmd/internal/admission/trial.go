package admission

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/admin"
)

// TrialPath is the beginning of the link of rootctl sign-in test.
const TrialPath = "/signin/test/"

const trialLasts = 10 * time.Minute

var _ admin.SignInTrials = (*Service)(nil)

// BeginSignInTrial implements [admin.SignInTrials].
func (a *Service) BeginSignInTrial(ctx context.Context) (*admin.SignInTrial, error) {
	if a.Provider() == nil {
		return nil, records.ErrNoProvider
	}
	code := rand.Text()
	begun := &admin.SignInTrial{
		ID: hashOf(code), Link: records.PublicPages.Read(a.records.Now()).URL + TrialPath + code, Expires: a.now().Add(trialLasts).Round(time.Second),
	}
	admin.Expect(ctx, begun)
	return begun, records.SignInTrial.Set(ctx, a.records, "test sign-in", &records.Trial{ID: begun.ID, Expires: begun.Expires})
}

// SignInTrial implements [admin.SignInTrials].
func (a *Service) SignInTrial(_ context.Context, id string) (*admin.SignInTrial, error) {
	stored := records.SignInTrial.Read(a.records.Now())
	if stored.ID != id || stored.Report == nil && !a.now().Before(stored.Expires) {
		return nil, &admin.Error{Status: http.StatusNotFound, Why: "the test has expired, or another one has begun", Hint: "begin it again"}
	}
	trial := &admin.SignInTrial{ID: id, Expires: stored.Expires}
	if stored.Report == nil {
		return trial, nil
	}
	text, err := records.SignInTrial.Open(a.key, "", stored.Report)
	if err == nil {
		err = json.Unmarshal(text, &trial.Report)
	}
	return trial, err
}

// ErrOldTrial is returned for the link of a trial that is over.
var ErrOldTrial = &Rejection{http.StatusNotFound, "This link was used, is too old, or is not complete. rootctl sign-in test makes a new one."}

// CheckTrial returns nil for the code of the trial that waits for a sign-in.
func (a *Service) CheckTrial(code string) error { return a.checkTrial(a.records.Now(), code) }

func (a *Service) checkTrial(from records.Source, code string) error {
	if stored := records.SignInTrial.Read(from); stored.ID != hashOf(code) || stored.Report != nil || !a.now().Before(stored.Expires) {
		return ErrOldTrial
	}
	return nil
}

// FinishTrial stores the result of [Service.Identify] for rootctl, which may wait at another member.
func (a *Service) FinishTrial(ctx context.Context, code string, who *Person, failure error) error {
	r := &admin.SignInReport{Failure: fmt.Sprintf("%.1000v", failure)}
	if failure == nil {
		r = report(a.records.Now(), who)
	}
	text, _ := json.Marshal(r) // plain data
	return a.records.Edit(ctx, "test sign-in", func(tx *records.Tx) error {
		stored := records.SignInTrial.Read(tx)
		err := a.checkTrial(tx, code)
		stored.Report = records.SignInTrial.Seal(a.key, "", text)
		records.SignInTrial.Put(tx, stored)
		return err
	})
}
