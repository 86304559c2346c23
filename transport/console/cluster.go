package console

import (
	"time"

	"github.com/rootd/rootd/transport/admin"
)

// clusterTab is the menu item of the pages in [clusterMenu].
const clusterTab = "/servers"

func clusterMenu() []item {
	return []item{
		{"/servers", "Overview"},
		{"/members", "Members"},
		{"/backups", "Backups"},
		{"/upgrade", "Upgrade"},
		{"/map", "Map"},
		{"/planet", "Planet"},
		{"/peers", "Connections"},
		{"/tokens", "API tokens"},
		{"/webhooks", "Webhooks"},
	}
}

// membersData is the members, and the tokens with which others may join.
type membersData struct {
	Members *admin.Members
	Tokens  []admin.Token
}

// memberList is the page to add a member. Only rootctl makes the token, because a machine that joins gets the secrets of the root.
func memberList() *page {
	return &page{
		path: "/members", template: "members.html", title: "Members", tab: clusterTab, every: 2 * time.Second, show: showMembers,
		manual: "servers.md",
		do:     map[string]action{"revoke": {everything, revokeJoinToken}},
	}
}

func showMembers(q *request) (any, error) {
	source, err := optional[admin.Tokens](q)
	if err != nil {
		return nil, err
	}
	d := new(membersData)
	if d.Members, err = q.Members(q.Context()); err != nil {
		return nil, err
	}
	d.Tokens, err = source.Tokens(q.Context())
	return d, err
}

func revokeJoinToken(q *request) (string, error) {
	source, err := optional[admin.Tokens](q)
	if err != nil {
		return "", err
	}
	id := q.PostForm.Get("token")
	done := "Join token " + id + " revoked"
	_, err = source.RevokeToken(q.recordedAs("revoke token "+id), id)
	return done, err
}

// backupList is the page with each copy of the backups. It does not update itself, because each request checks all copies.
func backupList() *page {
	return &page{
		path: "/backups", template: "backups.html", title: "Backups", tab: clusterTab,
		manual: "backups.md",
		show: func(q *request) (any, error) {
			source, err := optional[admin.BackupEditor](q)
			if err != nil {
				return nil, err
			}
			return source.BackupStatus(q.Context())
		},
	}
}
