package rootctl

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/wait"
)

func newPages(e *env) *cobra.Command {
	status := &cobra.Command{
		Use:     "status",
		Short:   "Test the portal as a device would, and show its name and certificate",
		Example: "  rootctl portal status",
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := e.rootd().Pages(cmd.Context())
			if err := e.printPages(s, err); err != nil || s.Unreached == "" {
				return err
			}
			return exitCode(exitFailed)
		},
	}
	return group("portal", "Give the portal a name and a certificate",
		"The portal is the public web site for invitations and sign-in. Every server serves it at TCP port 443, once it is needed.",
		status, newPagesSet(e))
}

func (e *env) printPages(s *admin.PagesStatus, err error) error {
	err = e.print(s, err, func() {
		certificate := "from a web server in front, or console.certificate"
		switch {
		case s.URL == "":
			certificate = "the cluster's own, which the lines of invitations pin"
		case !s.Expires.IsZero():
			certificate = "by ACME, until " + stamp(s.Expires)
		case s.ACME != nil:
			certificate = "by ACME, not there yet"
		}
		served := yesNo(s.Served)
		if s.Served && !s.Fetched {
			served = "yes, but " + notFetched
		}
		e.fields("name", cmp.Or(s.URL, "none"), "served", served, "certificate", certificate)
		for _, problem := range []string{s.Problem, s.Unreached, s.Expiring} {
			if problem != "" {
				e.printf("! %s\n", problem)
			}
		}
	})
	if err == nil && s.Problem != "" {
		return exitCode(exitFailed)
	}
	return err
}

const notFetched = "not tried from this server: open the link of an invitation on a device"

// withNewFetch makes the member fetch its pages now, and returns its status after that. If it cannot, it returns the old status.
func (e *env) withNewFetch(ctx context.Context, old *admin.Status) *admin.Status {
	if old.Pages == nil || old.Raft.Leader == "" { // without a leader, each request waits for one
		return old
	}
	if _, err := e.rootd().Pages(ctx); err != nil {
		return old
	}
	s, err := e.rootd().Status(ctx)
	if err != nil {
		return old
	}
	return s
}

// describePages returns the line of rootctl status, or "".
func describePages(s *admin.PagesStatus) string {
	switch {
	case s == nil || !s.Served && s.Unreached == "":
		return ""
	case !s.Served:
		return "NOT SERVED"
	case !s.Fetched:
		return notFetched
	}
	return "served at " + cmp.Or(s.URL, "the address of this server")
}

func newPagesSet(e *env) *cobra.Command {
	var acme admin.ACME
	var rootFile string
	var noACME bool
	var limit time.Duration
	c := &cobra.Command{
		Use:   "set NAME|ADDRESS|none",
		Short: "Set the domain name or the IP address, and get a certificate for it",
		Long: "set names the portal. The name must lead to TCP port 443 of one or more servers. The cluster gets a certificate from Let's Encrypt, " +
			"whose terms you accept by this, and renews it. Without a domain, give the public IP address of a server.\n\n" +
			"Behind nginx or Caddy, give --no-acme, and let the web server pass requests to the address in the setting pages.proxy.",
		Example: "  rootctl portal set zt.example.net\n  rootctl portal set 203.0.113.1\n" +
			"  rootctl portal set zt.example.net --no-acme\n  rootctl portal set none",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			next := &admin.Pages{URL: args[0], ACME: &acme}
			if args[0] == "none" {
				next = &admin.Pages{}
			} else if noACME {
				next.ACME = nil
			}
			if rootFile != "" {
				if acme.Root, err = readText(rootFile, input.Text); err != nil {
					return err
				}
			}
			s, err := e.rootd().SetPages(cmd.Context(), next)
			if err == nil && s.ACME != nil && limit > 0 {
				s, err = e.awaitCertificate(cmd.Context(), limit)
			}
			return e.printPages(s, err)
		},
	}
	f := c.Flags()
	f.BoolVar(&noACME, "no-acme", false, "order no certificate: a web server in front has one, or console.certificate names it")
	f.StringVar(&acme.Email, "acme-email", "", "address for notices of the authority")
	f.StringVar(&acme.Directory, "acme-directory", "", "URL of another authority (default: Let's Encrypt)")
	f.StringVar(&rootFile, "acme-root", "", "file with the certificate that verifies this URL, for a private authority")
	durationVar(f, &limit, "wait", 3*time.Minute, "longest wait for the certificate; 0: do not wait")
	c.MarkFlagsMutuallyExclusive("no-acme", "acme-directory")
	return c
}

// readText reads a file as people save it.
func readText(path string, decode func([]byte) (string, error)) (string, error) {
	b, err := safefs.ReadFile(path)
	if err != nil {
		return "", err
	}
	text, err := decode(b)
	if err != nil {
		return "", &userError{what: path, err: err, hint: input.Hint}
	}
	return text, nil
}

// awaitCertificate returns when the cluster has its certificate, or knows why not.
func (e *env) awaitCertificate(ctx context.Context, limit time.Duration) (s *admin.PagesStatus, err error) {
	line := e.newStatusLine()
	defer line.done()
	line.set("waiting for the certificate")
	patience, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if !wait.Until(patience, 200*time.Millisecond, func() bool {
		s, err = e.rootd().Pages(ctx)
		return err == nil && (!s.Expires.IsZero() || s.Problem != "")
	}) {
		return nil, &userError{what: "the name is set, but there is no certificate yet", err: err, hint: "the cluster goes on trying: see rootctl portal status"}
	}
	return s, nil
}
