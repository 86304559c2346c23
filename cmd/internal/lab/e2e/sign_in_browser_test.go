//go:build !quick

package e2e_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
)

const providerPackage = "oidc-provider@9.17.0"

// startRealProvider starts a certified provider that others wrote, and returns its issuer.
func startRealProvider(t *testing.T, redirect, secret string) string {
	t.Helper()
	node, dir := testenv.Program(t, "node"), installFromNPM(t, providerPackage)
	if err := os.CopyFS(dir, os.DirFS("testdata/provider")); err != nil {
		t.Fatal(err)
	}
	issuer := "http://" + freePort(t).String()
	p, err := procs.Start(procs.Command{Path: node, Args: []string{filepath.Join(dir, "provider.mjs"), issuer, redirect, secret}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	if err := p.WaitOutput(deadline(t), "listening"); err != nil {
		t.Fatal(err)
	}
	return issuer
}

// TestSignInInBrowser signs a device in, renews it, and logs in to the console and out, with a real browser at a real provider.
func TestSignInInBrowser(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	const pages, secret = "https://" + siteName, "the secret of the test"
	issuer, secretFile := startRealProvider(t, pages+"/signin/callback", secret), filepath.Join(t.TempDir(), "secret")
	s.ctl("pages", "set", siteName, "--no-acme")
	setProvider := func(secret string) []string {
		if err := os.WriteFile(secretFile, []byte(secret), 0o600); err != nil {
			t.Fatal(err)
		}
		return []string{"sign-in", "provider", issuer, "--client-id", "rootd", "--client-secret-file", secretFile, "--scope", "groups"}
	}
	s.refuses("does not accept this client ID", setProvider("wrong")...)
	s.ctl(setProvider(secret)...)
	s.ctl("sign-in", "network", "home", "--group", "staff")
	s.ctl("sign-in", "console", "staff", "--role", "networks")
	laptop := s.asking(s.home, 1)[0]

	resolverRules := "MAP " + siteName + " " + s.Members[0].TCP + ", " + onlyLoopback
	b := &tab{T: t, ctx: startBrowser(t, chromedp.IgnoreCertErrors, chromedp.Flag("host-resolver-rules", resolverRules))}
	b.doEach("sign the device in", chromedp.Navigate(s.signInPage(laptop)),
		chromedp.SendKeys("input[name=name]", "laptop"), chromedp.Click("form button"),
		chromedp.SendKeys("input[name=login]", "ann"), chromedp.SendKeys("input[name=password]", "any"), chromedp.Click("button[type=submit]"),
		chromedp.WaitReady("input[value=consent]"), chromedp.Click("button[type=submit]"), chromedp.WaitVisible(".note.good"))
	if code, _ := laptop.join(t, s.home); code != 0 {
		t.Errorf("after the sign-in, the device gets %v", code)
	}
	before := s.ctl("network", "device", "show", "home", "laptop", "-o", "json")
	b.doEach("renew it", chromedp.Navigate(pages+"/signin"), chromedp.Click("form button"),
		chromedp.Click(`button[aria-label="Renew laptop"]`), chromedp.WaitVisible(".note.good"))
	until := regexp.MustCompile(`"until": "[^"]+"`).FindString(before)
	if after := s.ctl("network", "device", "show", "home", "laptop", "-o", "json"); strings.Contains(after, until) {
		t.Errorf("the end has not moved:\n%s", after)
	}
	b.doEach("log out, and in to the console", chromedp.Navigate(pages), chromedp.Click(".who summary"), chromedp.Click(".who button"),
		chromedp.WaitReady("input[value=console]"), chromedp.Click("form button"),
		chromedp.WaitVisible(`input[aria-label="Select laptop"]`))
	output, code := s.testsSignIn(func(link string) {
		b.doEach("test the sign-in", chromedp.Navigate(link), chromedp.WaitVisible(".note"))
	})
	if !regexp.MustCompile(`home +group staff +yes`).MatchString(output) || code != 0 {
		t.Errorf("rootctl sign-in test ends with %d:\n%s", code, output)
	}
}
