package admin

import "context"

// The range of a member's weight, in percent.
const (
	MinWeight = 10
	MaxWeight = 1000
)

// Weights is implemented by a [Source] that can set the weights of members.
type Weights interface {
	// SetWeight sets how much steering likes a member, in percent of a usual one: it divides the member's round trips by that.
	SetWeight(ctx context.Context, member string, percent int) (*Member, error)
}

type weightChange struct {
	Member  string `path:"member"`
	Percent int    `query:"percent"`
}

var setWeight = declare("PUT /v1/members/{member}/weight", "set the weight of server {member}", "Make steering like a server more or less",
	func(s Weights, ctx context.Context, q *weightChange) (*Member, error) {
		return s.SetWeight(ctx, q.Member, q.Percent)
	})

// SetWeight implements [Weights].
func (c *Client) SetWeight(ctx context.Context, member string, percent int) (*Member, error) {
	return setWeight.do(ctx, c, &weightChange{member, percent})
}
