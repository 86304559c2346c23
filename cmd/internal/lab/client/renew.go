package client

// ForgetConfig makes the next request for a configuration look like the first, so that the controller signs new certificates. A load test
// is too short for certificates to expire, and uses this to cause the same work.
func (c *Client) ForgetConfig() { c.config = held{} }
