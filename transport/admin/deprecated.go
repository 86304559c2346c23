package admin

import "net/http"

// RoleNone is the role of a member that has never been up.
//
// Deprecated: Compare the role with "".
const RoleNone = ""

// Handler returns the routes. Like the admin socket, they do not authenticate the caller.
//
// Deprecated: Use [Server.Run] or [Server.RunRemote].
func (s *Server) Handler() http.Handler { return s.mux }
