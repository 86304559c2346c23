package console

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

type certifying struct {
	*member
	admin.DeviceCertificates // nil: the page calls only Certificates
	shown                    admin.Certificates
}

func (c *certifying) Certificates(context.Context, *admin.CertificatesQuery) (*admin.Certificates, error) {
	return &c.shown, nil
}

func TestCertificatesOnTheServicesPage(t *testing.T) {
	for _, c := range []struct {
		shown admin.Certificates
		want  []string
	}{
		{admin.Certificates{Network: home}, []string{"rootctl network certificate on " + home.String()}},
		{admin.Certificates{
			On: true, Records: []string{"home.example.com. NS zt.example.com."}, Problems: []string{"it is not delegated"},
			Allowed: []admin.CertificateGrant{{Name: "*.nas", DeviceName: "<b>nas"}, {Name: "web", Device: 0x8a1b2c3d4e}},
			Clients: []admin.ACMEClient{{Name: "certbot", Text: `certbot -d "NAME"`}},
		}, []string{"NS zt.example.com.", "not delegated", "&lt;b&gt;nas", "8a1b2c3d4e", `data-copy="certbot -d &#34;NAME&#34;"`}},
	} {
		web, logins := serve(t, &certifying{member: &member{name: "x"}, shown: c.shown})
		_, body := ask(t, browser(t, web, logins, admin.ConsoleLook), http.MethodGet, web.URL+"/networks/"+home.String()+"/services", nil)
		for _, want := range c.want {
			if !strings.Contains(body, want) {
				t.Errorf("the page lacks %s:\n%s", want, body)
			}
		}
	}
}
