package partner

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"regexp"
	"time"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/mux"
)

// serve answers the partner until ctx ends.
func (f *Fleet) serve(ctx context.Context, port *mux.Mux) error {
	ln, err := port.Listen(mux.Fleet)
	if errors.Is(err, mux.ErrClosed) {
		return nil // rootd is stopping
	} else if err != nil {
		return err
	}
	routes := f.routes
	routes.HandleFunc("POST /report", f.handleReport)
	routes.HandleFunc("POST "+unchangedPath+"{caller}/{callee}", f.handleUnchanged)
	routes.HandleFunc("GET "+alivePath, f.handleAlive)
	held := backup.Shelf(f.o.Cluster.DataDir())
	serveShelf(routes, archivesShelf, held.Archives)
	serveShelf(routes, changesShelf, held.Changes)
	return mux.Serve(ctx, ln, func(ctx context.Context, raw net.Conn) {
		c := raw.(*mux.Conn)
		defer c.Close()
		defer context.AfterFunc(ctx, func() { _ = c.Close() })()
		if who := f.welcome(c); who != nil {
			port.EndGuest(c)
			serveConn(context.WithValue(ctx, callerKey{}, who), c, f.guard(who, routes))
		}
	})
}

type callerKey struct{}

// guard checks each request, because the trust may end while a connection is open.
func (f *Fleet) guard(who *caller, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		why := f.refusal(who)
		switch {
		case why != "":
		case who.restores && r.Method != http.MethodGet:
			why = "a key of the backups only reads them"
		case r.URL.Path != "/report" && trustOf(f.state()).Partner == nil:
			why = "it has not connected to this cluster again yet"
		default:
			next.ServeHTTP(w, r)
			return
		}
		http.Error(w, why, http.StatusForbidden)
	})
}

// serveConn answers the requests of one connection, and returns when it is closed.
func serveConn(ctx context.Context, c net.Conn, h http.Handler) {
	one := &oneConn{Conn: c, done: make(chan struct{})}
	server := &http.Server{
		Handler: h, BaseContext: func(net.Listener) context.Context { return ctx }, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug),
		ReadHeaderTimeout: greetWithin, IdleTimeout: 2 * time.Minute,
		ConnState: func(_ net.Conn, state http.ConnState) {
			if state == http.StateClosed {
				close(one.done)
			}
		},
	}
	_ = server.Serve(one) // ends with the connection
}

// oneConn is a listener with one connection.
type oneConn struct {
	net.Conn
	accepted bool
	done     chan struct{}
}

func (l *oneConn) Accept() (net.Conn, error) {
	if !l.accepted {
		l.accepted = true
		return l.Conn, nil
	}
	<-l.done
	return nil, net.ErrClosed
}

func (l *oneConn) Addr() net.Addr { return l.LocalAddr() }

var fileName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9.-]{0,199}$`)

func serveShelf(routes *http.ServeMux, name string, store agent.Store) {
	routes.HandleFunc("GET /"+name+"/{$}", func(w http.ResponseWriter, r *http.Request) {
		files, err := store.List(r.Context())
		reply(w, files, err)
	})
	routes.HandleFunc("/"+name+"/{file}", func(w http.ResponseWriter, r *http.Request) {
		switch ctx, file := r.Context(), r.PathValue("file"); {
		case !fileName.MatchString(file):
			http.Error(w, "that is not the name of a backup", http.StatusBadRequest)
		case r.Method == http.MethodGet:
			sendFile(ctx, w, store, file)
		case r.Method == http.MethodPut:
			reply(w, nil, store.Put(ctx, file, func(to io.Writer) error { _, err := io.Copy(to, r.Body); return err }))
		case r.Method == http.MethodDelete:
			reply(w, nil, store.Remove(ctx, file))
		default:
			http.Error(w, "method not allowed", http.StatusMethodNotAllowed)
		}
	})
}

func sendFile(ctx context.Context, w http.ResponseWriter, store agent.Store, name string) {
	file, err := store.Open(ctx, name)
	if err != nil {
		reply(w, nil, err)
		return
	}
	defer file.Close()
	if _, err := io.Copy(w, file); err != nil {
		panic(http.ErrAbortHandler) // a short file would look damaged
	}
}

func reply(w http.ResponseWriter, answer any, err error) {
	switch {
	case errors.Is(err, agent.ErrFull):
		http.Error(w, err.Error(), http.StatusInsufficientStorage)
	case errors.Is(err, fs.ErrNotExist):
		http.Error(w, err.Error(), http.StatusNotFound)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	case answer != nil:
		_ = json.NewEncoder(w).Encode(answer) // the client notices a broken connection
	}
}
