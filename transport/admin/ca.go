package admin

import (
	"context"
	"time"
)

// CA is implemented by a [Source] that shows and replaces the certificate authority of its cluster.
type CA interface {
	CAStatus(ctx context.Context) (*CAStatus, error)
	// RotateCA takes the next step of a rotation on all members. Call it until no step is left. After an interruption it
	// continues where it stopped.
	RotateCA(ctx context.Context, o RotateOptions) (*CAStatus, error)
}

// RotateOptions choose what a step may do.
type RotateOptions struct {
	Begin bool `json:"begin"` // begin a rotation if none is under way
	Force bool `json:"force"` // even if the CA has just been made
}

// The next step of a rotation.
const (
	CAStepNone   = ""       // no rotation is under way
	CAStepTrust  = "trust"  // all members trust the new CA too
	CAStepRenew  = "renew"  // all members renew their certificates with it
	CAStepForget = "forget" // all members stop trusting the old one
)

// CAStatus lists the CAs of the cluster, and which of them each member uses.
type CAStatus struct {
	Step    string     `json:"step"`           // next step of a rotation; "" = none is under way
	Next    string     `json:"next,omitempty"` // fingerprint of the new CA
	CAs     []CAInfo   `json:"cas"`            // the oldest first
	Members []CAMember `json:"members"`
}

// CAInfo is a CA that at least one member trusts.
type CAInfo struct {
	Fingerprint string    `json:"fingerprint"`
	Made        time.Time `json:"made"`
	Expires     time.Time `json:"expires"`
}

// CAMember lists the CAs that one member uses, by fingerprint.
type CAMember struct {
	Name        string    `json:"name"`
	Certificate string    `json:"certificate"` // of the CA that signed its certificate
	Expires     time.Time `json:"expires,omitzero"`
	Trusts      []string  `json:"trusts,omitzero"`
	Signs       string    `json:"signs,omitempty"` // of the CA whose key it keeps; "" = none
	Error       string    `json:"error,omitempty"` // it did not answer
}

var (
	caStatus = plain("GET /v1/ca", "CA", "The cluster's certificate authorities, and who trusts them", CA.CAStatus)
	caRotate = value("POST /v1/ca/rotate", "rotate the CA", "Take the next step of a rotation", CA.RotateCA)

	_ CA = (*Client)(nil)
)

func (c *Client) CAStatus(ctx context.Context) (*CAStatus, error) {
	return caStatus.do(ctx, c, &none{})
}

func (c *Client) RotateCA(ctx context.Context, o RotateOptions) (*CAStatus, error) {
	return caRotate.do(ctx, c, &o)
}
