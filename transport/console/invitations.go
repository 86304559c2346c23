package console

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/admin"
)

// invitationData is the page of a network's invitations.
type invitationData struct {
	networkData
	All    []admin.Invitation
	New    *admin.NewInvitation // nil: none was just made
	QR     string               // of its link: the path of an SVG picture
	QRSize int
}

// networkInvitations is the page behind "Add a device".
func networkInvitations() *page {
	return &page{
		path: "/networks/{id}/invitations", template: "invitations.html", tab: "/networks",
		show: func(q *request) (any, error) { return showInvitations(q) },
		do:   map[string]action{"invite": {networks, inNetwork(invite)}, "revoke": {networks, inNetwork(revokeInvitation)}},
	}
}

func (q *request) invitations() (admin.Invitations, error) {
	if source, ok := q.Source.(admin.Invitations); ok {
		return source, nil
	}
	return nil, &admin.Error{Status: http.StatusNotFound, Why: "this member has no invitations"}
}

func showInvitations(q *request) (*invitationData, error) {
	n, err := q.network()
	if err != nil {
		return nil, err
	}
	source, err := q.invitations()
	if err != nil {
		return nil, err
	}
	all, err := source.Invitations(q.Context(), n.ID)
	return &invitationData{networkData: networkData{Network: n, Part: "invitations"}, All: all}, err
}

func invite(q *request, n *admin.Network) (string, error) {
	f := q.PostForm
	r := &admin.InvitationRequest{Network: n.ID, Note: strings.TrimSpace(f.Get("note"))}
	r.Name, r.Ephemeral = strings.TrimSpace(f.Get("name")), f.Has("ephemeral")
	var usesErr, ttlErr, forErr, tagsErr error
	if r.Uses, usesErr = strconv.Atoi(strings.TrimSpace(f.Get("uses"))); usesErr != nil || r.Uses < 1 {
		usesErr = errors.New("the number of devices must be 1 or more")
	}
	r.TTLSeconds, ttlErr = admin.ParseSeconds(f.Get("ttl"))
	r.ForSeconds, forErr = admin.ParseSeconds(f.Get("for"))
	r.Tags, tagsErr = admin.ReadAll(admin.SplitTags(f.Get("tags")), n.ParseTag)
	if err := errors.Join(usesErr, ttlErr, forErr, tagsErr); err != nil {
		return "", badInput(err)
	}
	source, err := q.invitations()
	if err != nil {
		return "", err
	}
	made, err := source.Invite(q.recordedAs("invite: "+r.Detail()), r)
	if err != nil {
		return "", err
	}
	d, err := showInvitations(q)
	if err != nil {
		return "", err
	}
	d.New, q.result = made, d
	d.QR, d.QRSize = qrCode(made.Link)
	return "", nil
}

func revokeInvitation(q *request, n *admin.Network) (string, error) {
	source, err := q.invitations()
	if err != nil {
		return "", err
	}
	id := q.PostForm.Get("device") // change stores the button's argument in this field
	done := fmt.Sprintf("Invitation %s revoked", id)
	_, err = source.RevokeInvitation(q.recordedAs(done), &admin.InvitationName{Network: n.ID, ID: id})
	return done, err
}
